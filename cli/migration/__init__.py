"""Move states between Kilolock and the s3 or local backend."""
