package fwp

import (
	"bytes"
	"encoding/json"
	"errors"
)

func isJSONList(b []byte) bool { return len(b) > 0 && b[0] == '[' }

// decodeListPrefix decodes the first elements of a JSON list, at most most of them, and reports whether there
// are more. Decoding a whole list of tiny elements would take thirty times its size. The list must be
// valid JSON; null or nothing is an empty list.
func decodeListPrefix[T any](list []byte, limit int) (out []T, more bool, err error) {
	if list = bytes.TrimSpace(list); len(list) == 0 || string(list) == "null" {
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
