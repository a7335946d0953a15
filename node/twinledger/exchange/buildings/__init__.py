"""IFC and Brick."""
