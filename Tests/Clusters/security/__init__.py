"""Callers, jobs and nodes can do only what they were allowed."""
