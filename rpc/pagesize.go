package rpc

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// maxPageBytes is what the items of one answer take at most. gRPC clients accept messages of
// 4 MiB unless they are told otherwise; half a MiB is left for the rest of the answer.
const maxPageBytes = 7 << 19

// pageBudget counts what the items of an answer take.
type pageBudget struct{ items, bytes int }

// add counts one more item, of a field with a number below 16, unless the answer would grow too
// large with it. The first item always fits, so that every page goes on.
func (p *pageBudget) add(item proto.Message) bool {
	n := 1 + protowire.SizeBytes(proto.Size(item))
	if p.items > 0 && p.bytes+n > maxPageBytes {
		return false
	}
	p.items, p.bytes = p.items+1, p.bytes+n
	return true
}
