"""The steps that every gRPC call passes before and after its handler.

It authenticates callers, bounds their requests, and turns errors into gRPC statuses. It never knows
what a method does: the handlers are in `services`.

Read in this order: `methods` (the `@rpc` declaration), `handlers` (the path of a call),
`authentication` (who calls), `rate_limits` (requests a second for each identity),
`admission_control` (limits on open calls and bytes), `readers` (the threads that read for callers),
`cpu_quota` (each peer's share of CPU time).
"""
