"""Each scenario sends requests that belong together, and keeps their answers under the names of its steps."""
