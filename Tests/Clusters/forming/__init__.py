"""A cluster forms, changes its members and versions, and outlasts faults."""
