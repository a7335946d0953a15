"""Answers questions from the tables, as one identity may see them."""
