"""A model test of pipes: random changes pass through random steps to every kind of sink.

When a seed is quiet, each destination must equal the model, or its pipe must be `failed` for a
reason that the model expects. No byte that a pipe wrote may contain a masked value.
"""
