"""Services, checks and templates with a real Consul, judged by Consul's own view."""
