package leader

// Leader is where the leader is, as far as this node knows.
type Leader struct {
	Name, GRPC, HTTP string // empty when unknown
	Term             uint64
	Self             bool // this node leads and its gate is open
}
