package taskinput

import (
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/internal/input/quantity"
)

// parseDuration accepts protobuf's form, such as "300s", and the forms of package quantity. Only 0
// needs no unit.
func parseDuration(path string, raw []byte, m proto.Message) error {
	if protojson.Unmarshal(raw, m) == nil {
		return nil
	}
	s, ok := decodeString(raw)
	if !ok {
		s = string(raw)
	}
	d, err := quantity.ParseDuration(strings.TrimSpace(s))
	if err != nil && s != "0" {
		return fieldError(path, "got %s: %v", describeValue(raw), err)
	}
	proto.Reset(m)
	proto.Merge(m, durationpb.New(d))
	return nil
}

// parseTimestamp accepts a time that includes its zone.
func parseTimestamp(path string, raw []byte, m proto.Message) error {
	if protojson.Unmarshal(raw, m) == nil {
		return nil
	}
	s, _ := decodeString(raw)
	t, err := quantity.ParseTime(s, time.UTC)
	if err != nil {
		return fieldError(path, "got %s: %v", describeValue(raw), err)
	}
	proto.Reset(m)
	proto.Merge(m, timestamppb.New(t))
	return nil
}
