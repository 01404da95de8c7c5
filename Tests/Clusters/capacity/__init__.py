"""A cluster bears much load, for a long time."""
