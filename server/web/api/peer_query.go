package api

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// maxPeerResponseBytes limits how much of another master's response is read.
const maxPeerResponseBytes = 16 << 20

// QueryPeer sends GET path to the master at the HTTP address addr, and decodes the response into
// out. It makes the request with this master's own identity, so no user's permissions are checked.
func (h *Handler) QueryPeer(ctx context.Context, addr, path string, out proto.Message) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+path, nil) // the transport adds TLS when it is needed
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
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(data, out); err != nil { // a newer master may send more fields
		return fmt.Errorf("decode the response of %s: %w", addr, err)
	}
	return nil
}
