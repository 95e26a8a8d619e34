"""Contains the submitter's view of a task: the call with its options, and handles for tasks, batches and broadcasts."""
