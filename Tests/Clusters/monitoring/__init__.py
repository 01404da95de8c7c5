"""The operator learns what is wrong, and when it is over."""
