"""Private series in the SDK. `transport` has the calls that carry segments and seals."""
