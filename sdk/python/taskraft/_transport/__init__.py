"""The connections to the masters: TLS, authentication, HTTP and WebSockets, failover, and the batching of submits."""
