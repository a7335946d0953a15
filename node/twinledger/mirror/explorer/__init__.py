"""The web pages, made with NiceGUI."""
