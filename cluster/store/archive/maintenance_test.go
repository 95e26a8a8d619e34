package archive

import (
	"testing"
	"time"
)

func TestOnlyFilesWithManyUncompressedBlocksAreRewritten(t *testing.T) {
	m := maintainer{Archive: &Archive{cfg: Config{BatchAge: time.Second}}}
	for _, tt := range []struct {
		size      int64
		rawBlocks uint64
		want      bool
	}{
		{maxFileBytes, 0, false},
		{maxFileBytes, 3, false},
		{maxFileBytes, maxFileBytes / maxBatchBytes / 4, true},
		{maxBatchBytes, 1, true},
	} {
		f := &archiveFile{size: tt.size, rawBlocks: tt.rawBlocks}
		if got := m.mustRewrite(f); got != tt.want {
			t.Errorf("%d uncompressed blocks in %d bytes: got %t, want %t", tt.rawBlocks, tt.size, got, tt.want)
		}
	}
}
