"""Connects to the masters.

This package implements TLS, authentication, HTTP, WebSockets, failover and the batching of submits.
"""
