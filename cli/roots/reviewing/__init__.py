"""Preview readers on planned outputs, and report the outcome of a run."""
