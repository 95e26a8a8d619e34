"""Contains the `Client`, the decorator that defines tasks, and the routing of queues to clusters."""
