package faktory

import (
	"bytes"
	"encoding/json"
	"errors"
)

func isJSONList(b []byte) bool { return len(b) > 0 && b[0] == '[' }

// decodeListPrefix decodes up to limit elements of a JSON list, and reports whether there are more.
// The limit matters because a decoded list of tiny elements takes thirty times the memory of its
// JSON. list must be valid JSON. Null or empty input counts as an empty list.
func decodeListPrefix[T any](list []byte, limit int) (out []T, more bool, err error) {
	list = bytes.TrimSpace(list)
	if len(list) == 0 || string(list) == "null" {
		return nil, false, nil
	}
	if !isJSONList(list) {
		return nil, false, errors.New("want a list")
	}
	d := json.NewDecoder(bytes.NewReader(list))
	if _, err := d.Token(); err != nil {
		return nil, false, err
	}
	for d.More() && len(out) < limit {
		var element T
		if err := d.Decode(&element); err != nil {
			return nil, false, err
		}
		out = append(out, element)
	}
	return out, d.More(), nil
}
