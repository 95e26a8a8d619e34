package dashboard

import "net/url"

// errorScope limits errors to one queue, or to one kind in a queue. An error's counts, its links
// and its button "Retry all" then cover only those tasks. The zero value covers all queues.
type errorScope struct {
	Queue   string
	Kind    string
	HasKind bool // the scope is limited to Kind, which is "" for the tasks without a kind
}

// parseErrorScope returns the scope in the parameters "queue" and "kind" of a URL.
func parseErrorScope(q url.Values) errorScope {
	if q.Get("queue") == "" {
		return errorScope{}
	}
	return errorScope{Queue: q.Get("queue"), Kind: q.Get("kind"), HasKind: q.Has("kind")}
}

// query is the inverse of parseErrorScope.
func (s errorScope) query() url.Values {
	q := url.Values{}
	if s.Queue != "" {
		q.Set("queue", s.Queue)
	}
	if s.HasKind {
		q.Set("kind", s.Kind)
	}
	return q
}

func (s errorScope) contains(queue, kind string) bool {
	return (s.Queue == "" || queue == s.Queue) && (!s.HasKind || kind == s.Kind)
}
