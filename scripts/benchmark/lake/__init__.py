"""A mirror with a billion private samples. `history` writes them, and `main` measures."""
