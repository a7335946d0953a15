"""Support for the tests of the clients in other languages."""
