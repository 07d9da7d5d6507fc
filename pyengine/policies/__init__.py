"""Policies: the messages of a check, and its evaluation, which `kl` and `kld` share."""
