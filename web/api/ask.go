package api

import (
	"context"
	"fmt"
	"io"
	"net/http"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// maxAsked is how much of another master's answer is read.
const maxAsked = 16 << 20

// QueryPeer reads what another master answers to GET path, for this master itself: nobody's rights are
// looked at. to is the other one's HTTP address.
func (h *Handler) QueryPeer(ctx context.Context, to, path string, answer proto.Message) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+to+path, nil) // the transport knows when it is TLS
	if err != nil {
		return fmt.Errorf("ask %s: %w", to, err)
	}
	resp, err := h.forward.transport.RoundTrip(r)
	if err != nil {
		return fmt.Errorf("ask %s: %w", to, err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxAsked))
	if err != nil {
		return fmt.Errorf("ask %s: %w", to, err)
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("ask %s: %s", to, resp.Status)
	}
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(data, answer); err != nil { // a newer one says more
		return fmt.Errorf("read the answer of %s: %w", to, err)
	}
	return nil
}
