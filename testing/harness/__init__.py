"""Starts clusters of real processes for tests and benchmarks. Programs find it with PYTHONPATH=testing."""
