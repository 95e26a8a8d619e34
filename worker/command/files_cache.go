package command

import (
	"context"
	"crypto/sha256"
	"sync"
	"time"

	"github.com/taskraft/taskraft/internal/command/cmdpayload"
)

const (
	maxCacheBytes = 64 << 20
	maxCacheFiles = 1024
	cacheTTL      = 5 * time.Minute
)

// fileCache caches in memory the files that many tasks share. Entries expire after cacheTTL, and a
// full cache accepts no new ones.
type fileCache struct {
	mu    sync.Mutex
	files map[[sha256.Size]byte][]byte
	bytes int
}

// fetch returns the content of a file from the cache, or downloads it. The caller must not modify
// the result.
func (c *fileCache) fetch(ctx context.Context, f cmdpayload.File, download func(context.Context, string) ([]byte, error)) ([]byte, error) {
	key := sha256.Sum256([]byte(f.Blob + " " + f.Cache))
	c.mu.Lock()
	data := c.files[key]
	c.mu.Unlock()
	if data != nil || f.Blob == "" {
		return data, nil
	}
	data, err := download(ctx, f.Blob)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil || f.Cache == "" || c.files[key] != nil || c.bytes+len(data) > maxCacheBytes || len(c.files) == maxCacheFiles {
		return data, err
	}
	if c.files == nil {
		c.files = make(map[[sha256.Size]byte][]byte)
	}
	c.files[key], c.bytes = data, c.bytes+len(data)
	time.AfterFunc(cacheTTL, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.bytes -= len(data)
		delete(c.files, key)
	})
	return data, nil
}
