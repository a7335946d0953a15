"""Benchmarks of running nodes besides plain writes. The modules are independent."""
