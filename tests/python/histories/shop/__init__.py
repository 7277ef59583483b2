"""Moves `examples/shop` between two clusters of three nodes, with the commands of the manual."""
