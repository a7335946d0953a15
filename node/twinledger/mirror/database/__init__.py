"""The mirror's tables, and everything that writes or checks them."""
