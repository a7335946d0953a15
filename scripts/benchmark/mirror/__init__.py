"""The benchmarks of a mirror: `main` runs them, and each other file has one part."""
