"""Generates scenarios from a seed. The same seed always gives the same statements."""
