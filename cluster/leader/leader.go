package leader

// Leader identifies the current leader, as far as this node knows.
type Leader struct {
	Name, GRPC, HTTP string // empty when unknown
	Term             uint64
	Self             bool // this node is the leader, and is serving
}
