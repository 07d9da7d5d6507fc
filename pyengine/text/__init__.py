"""Read the text that users type and save, and format the text that they read."""
