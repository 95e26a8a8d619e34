package rpc

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// maxPageBytes limits the total size of the items in one response. By default gRPC clients accept
// messages of 4 MiB, and this leaves half a MiB for the rest of the response.
const maxPageBytes = 7 << 19

// pageBudget tracks the number and the encoded size of the items in a response.
type pageBudget struct{ items, bytes int }

// add counts one more item and returns true, or returns false if the item would exceed
// maxPageBytes. The first item always fits, so that pagination makes progress. The item's field
// number must be below 16, so that its tag takes one byte.
func (p *pageBudget) add(item proto.Message) bool {
	n := 1 + protowire.SizeBytes(proto.Size(item))
	if p.items > 0 && p.bytes+n > maxPageBytes {
		return false
	}
	p.items, p.bytes = p.items+1, p.bytes+n
	return true
}
