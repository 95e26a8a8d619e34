"""Contains the SDK's lowest layer: conversions, durations, timeouts, and the bridge between asyncio and blocking callers."""
