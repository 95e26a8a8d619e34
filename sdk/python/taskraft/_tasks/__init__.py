"""A task as its submitter sees it: the call with its options, and the handles for a submitted task, a batch and a broadcast."""
