"""Neither the state of the cluster nor the data of its volumes is lost."""
