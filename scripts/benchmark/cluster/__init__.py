"""What running nodes do besides plain writes. The modules are independent."""
