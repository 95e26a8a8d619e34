package records

import (
	"bytes"
	"encoding/json"
)

// findDuplicateKey finds a key that occurs twice in one object within data, and returns the offset
// of the end of its second occurrence. Package json would silently drop the first value. data must
// be valid JSON.
//
// It scans the bytes itself, because json.Decoder.Token would take longer than the rest of reading
// a record.
func findDuplicateKey(data []byte) (key string, end int64, found bool) {
	type member struct {
		object int // offset of the object's opening brace
		key    string
	}
	seen := make(map[member]struct{})
	open := make([]int, 0, 8) // the objects that enclose i, innermost last
	for i := 0; i < len(data); i++ {
		switch data[i] {
		case '{':
			open = append(open, i)
		case '}':
			open = open[:len(open)-1]
		case '"':
			start := i
			for i++; data[i] != '"'; i++ {
				if data[i] == '\\' {
					i++
				}
			}
			if !bytes.HasPrefix(bytes.TrimSpace(data[i+1:]), []byte(":")) {
				continue
			}
			m := member{open[len(open)-1], unquote(data[start : i+1])}
			if _, duplicate := seen[m]; duplicate {
				return m.key, int64(i + 1), true
			}
			seen[m] = struct{}{}
		}
	}
	return "", 0, false
}

// unquote decodes a valid JSON string.
func unquote(quoted []byte) string {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return string(quoted[1 : len(quoted)-1])
	}
	var s string
	_ = json.Unmarshal(quoted, &s) // the caller has validated the string
	return s
}
