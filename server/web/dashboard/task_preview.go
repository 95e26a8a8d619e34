package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"
)

const (
	previewBytes       = 8 << 10
	maxPreviewsPerPage = 8 // further large values only get a link
	// maxCachedPreviews is the capacity of the preview cache, which saves a page from downloading
	// the same previews at every refresh.
	maxCachedPreviews = 256
	previewTimeout    = 2 * time.Second
)

// previewKey identifies the cached preview of a blob. It includes the number of task deletions, so
// that any deletion invalidates all cached previews.
type previewKey struct {
	task, deletionCount uint64
	ref                 string
}

// previewCache caches the first bytes of large values.
type previewCache struct {
	mu    sync.Mutex
	heads map[previewKey][]byte
}

func (p *previewCache) get(key previewKey) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.heads[key]
}

func (p *previewCache) put(key previewKey, head []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.heads == nil || len(p.heads) >= maxCachedPreviews {
		p.heads = make(map[previewKey][]byte)
	}
	p.heads[key] = head
}

// addPreviews fills in the previews of the first few blobs on a page, and of the blob that the
// query parameter "preview" names.
//
// The preview cache does not check permissions. texts must therefore come from an API response to
// the viewer, which refers only to blobs that the viewer may read.
func (h *Handler) addPreviews(r *http.Request, id uint64, texts []*textBlock) {
	texts = slices.DeleteFunc(texts, func(x *textBlock) bool { return x == nil || !x.Blob || x.Sealed })
	ctx, cancel := context.WithTimeout(r.Context(), previewTimeout)
	defer cancel()
	query := r.URL.Query()
	requested := query.Get("preview")
	// Previews are downloaded only if there is a leader, because the call would otherwise block.
	lead, _ := h.cfg.Node.Leader()
	for i, x := range texts {
		key := previewKey{id, h.cfg.Node.Erased().Count(), x.Part}
		head := h.previews.get(key)
		if head == nil && lead.Name != "" && (i < maxPreviewsPerPage || x.Part == requested) {
			head = h.readHead(r.WithContext(ctx), id, x.Part, min(x.Size, previewBytes))
			h.previews.put(key, head)
		}
		if head == nil {
			query.Set("preview", x.Part)
			x.PreviewTo = pageURL(fmt.Sprint("ui/tasks/", id), query) + "#preview"
			continue
		}
		x.Asked = x.Part == requested
		x.setPreview(head)
	}
}

// setPreview fills the text block of a large value from its first bytes.
func (x *textBlock) setPreview(head []byte) {
	shown := newTextBlock(x.Title, x.Part, head, false)
	x.Cut, x.Binary = len(head) < x.Size, shown.Binary
	if !x.Binary {
		x.Open = shown.Open
		x.Folded = shown.Folded
		x.Lines = shown.Lines
	}
}

// readHead returns the first size bytes of a blob, or nil. It starts a download through the API,
// which finds the leader, and aborts the download once it has those bytes.
func (h *Handler) readHead(from *http.Request, id uint64, ref string, size int) (head []byte) {
	r := from.Clone(from.Context())
	r.URL = &url.URL{Path: fmt.Sprintf("/v1/tasks/%d/blobs/%s", id, ref)}
	r.Header = http.Header{}
	w := &headWriter{header: http.Header{}, size: size}
	defer func() {
		if reason := recover(); reason != nil && reason != http.ErrAbortHandler { // the proxy to the leader panics with this error when a write fails
			panic(reason)
		}
		if w.status < http.StatusMultipleChoices && len(w.head) == size {
			head = w.head
		}
	}()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	h.cfg.API.ServeHTTP(w, r.WithContext(ctx))
	return nil
}

// headWriter is an http.ResponseWriter that stores the first size bytes, and fails any write beyond
// them.
type headWriter struct {
	header       http.Header
	status, size int
	head         []byte
}

// Header implements http.ResponseWriter.
func (w *headWriter) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter.
func (w *headWriter) WriteHeader(status int) { w.status = status }

// Write implements http.ResponseWriter.
func (w *headWriter) Write(b []byte) (int, error) {
	n := min(len(b), w.size-len(w.head))
	w.head = append(w.head, b[:n]...)
	if n < len(b) {
		return n, http.ErrContentLength
	}
	return n, nil
}

// Flush implements http.Flusher, which streaming routes require.
func (*headWriter) Flush() {}
