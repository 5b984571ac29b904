//! Power-loss tests of the graph stores: see `tests/store`.
