"""The differential test of change data capture: see __main__.py."""
