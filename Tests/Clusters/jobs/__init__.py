"""Jobs run as their files say, with every driver."""
