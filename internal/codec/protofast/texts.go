package protofast

import (
	"encoding/binary"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
)

// Texts decodes maps from strings to strings. The maps of adjacent messages usually have the same
// keys, so it caches keys to share their memory. The zero value is ready to use.
type Texts struct{ keys [8]string }

// Read decodes the current field of r as a map entry, and adds it to *to.
func (t *Texts) Read(r *Reader, to *map[string]string) {
	var key, value string
	last := &t.keys[len(*to)%len(t.keys)]
	f := Read(r.Body())
	for f.Next() {
		switch f.Num {
		case 1:
			key = f.Text(*last)
		case 2:
			value = f.Text("")
		default:
			f.Fail()
		}
	}
	if *to == nil {
		*to = make(map[string]string)
	}
	(*to)[key], *last = value, key
	r.Again(f.OK())
}

// Texts appends a map of strings, sorted by key.
func (w *Writer) Texts(num protowire.Number, m map[string]string) {
	if len(m) > 0 {
		w.texts(num, m)
	}
}

func (w *Writer) texts(num protowire.Number, m map[string]string) {
	type entry struct{ key, value string }
	entries := make([]entry, 0, 8)
	for key, value := range m {
		entries = append(entries, entry{key, value})
		if len(entries) == len(m) {
			// Stop after the last entry. The iterator would take as long to detect the end of the
			// map as to visit another entry.
			break
		}
	}
	slices.SortFunc(entries, func(a, b entry) int { return strings.Compare(a.key, b.key) })
	for _, e := range entries {
		w.Buf = binary.AppendUvarint(appendTag(w.Buf, num, protowire.BytesType), uint64(2+protowire.SizeBytes(len(e.key))+protowire.SizeBytes(len(e.value))))
		w.text(1, e.key)
		w.text(2, e.value)
	}
}
