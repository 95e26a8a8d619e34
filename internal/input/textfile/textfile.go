// Package textfile reads small text files as editors and shells save them. Notepad may write a byte order
// mark, and > in Windows PowerShell writes UTF-16.
package textfile

import (
	"bytes"
	"encoding/binary"
	"unicode/utf16"
)

// Decode returns the contents of a file as UTF-8 without byte order marks. It recognizes UTF-16 by
// its byte order mark, or by the zero byte in a first character that is ASCII. Other content is
// returned unchanged.
func Decode(data []byte) []byte {
	if order := byteOrder(data); order != nil {
		units := make([]uint16, len(data)/2)
		for i := range units {
			units[i] = order.Uint16(data[2*i:])
		}
		data = []byte(string(utf16.Decode(units)))
	}
	const bom = "\ufeff"
	// Also remove byte order marks at the start of later lines, which result from concatenating
	// files.
	return bytes.ReplaceAll(bytes.TrimPrefix(data, []byte(bom)), []byte("\n"+bom), []byte("\n"))
}

func byteOrder(data []byte) binary.ByteOrder {
	switch {
	case len(data) < 2 || len(data)%2 != 0:
		return nil
	case data[0] == 0xff && data[1] == 0xfe, data[0] != 0 && data[1] == 0:
		return binary.LittleEndian
	case data[0] == 0xfe && data[1] == 0xff, data[0] == 0 && data[1] != 0:
		return binary.BigEndian
	}
	return nil
}
