"""The documentation is true: its commands and examples are taken from the pages and run."""
