package api

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// maxPeerResponseBytes is how much of another master's answer is read.
const maxPeerResponseBytes = 16 << 20

// QueryPeer reads what another master answers to GET path, for this master itself: nobody's rights are
// looked at. to is the other one's HTTP address.
func (h *Handler) QueryPeer(ctx context.Context, addr, path string, out proto.Message) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+path, nil) // the transport knows when it is TLS
	if err != nil {
		return fmt.Errorf("ask %s: %w", addr, err)
	}
	resp, err := h.forwarder.transport.RoundTrip(r)
	if err != nil {
		return fmt.Errorf("ask %s: %w", addr, err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxPeerResponseBytes))
	if err != nil {
		return fmt.Errorf("ask %s: %w", addr, err)
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("ask %s: %s", addr, resp.Status)
	}
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(data, out); err != nil { // a newer one says more
		return fmt.Errorf("read the answer of %s: %w", addr, err)
	}
	return nil
}
