"""What the HTTP and database clients of kl and kld share."""
