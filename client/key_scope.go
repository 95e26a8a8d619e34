package client

// KeyScope narrows a look-up by unique key or request id to the tasks that were submitted to a queue, or with a
// kind. An empty field matches every task. A call whose key matches unfinished tasks of several
// queues or kinds fails with reason.KeyAmbiguous.
type KeyScope struct{ Queue, Kind string }

// WithKeyScope makes [Client.Find] and [Client.FindByRequestID] look for the key only in a scope.
func WithKeyScope(scope KeyScope) ReadOption {
	return func(o *readOptions) { o.scope = scope }
}

func (s KeyScope) optionalKind() *string {
	if s.Kind == "" {
		return nil
	}
	return &s.Kind
}
