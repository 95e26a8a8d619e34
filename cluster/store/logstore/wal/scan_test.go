package wal

import (
	"bytes"
	"testing"
)

// TestScannerFindsAFrameAmongZeros places a frame at each offset near the boundaries of the zero
// pages that the scanner skips, and of its read window.
func TestScannerFindsAFrameAmongZeros(t *testing.T) {
	const salt, from = 7, 5 * frameAlign
	file := make([]byte, from+1<<20+len(zeroPage)+100*frameAlign)
	for _, edge := range []int{len(zeroPage), 3 * len(zeroPage), 1 << 20, 1<<20 + len(zeroPage)} {
		for offset := from + edge - 3*frameAlign; offset <= from+edge+frameAlign; offset += frameAlign {
			n := copy(file[offset:], finishFrame(startFrame(nil), kindMark, salt, int64(offset)))
			sc := tailScanner{file: bytes.NewReader(file), start: from, size: int64(len(file)), salt: salt}
			if found, torn, err := sc.run(); found != int64(offset) || torn != 0 || err != nil {
				t.Errorf("a frame at byte %d: found one at %d, a torn one up to %d, error %v", offset, found, torn, err)
			}
			clear(file[offset : offset+n])
		}
	}
}
