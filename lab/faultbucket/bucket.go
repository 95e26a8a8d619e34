package faultbucket

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Bucket is an http.Handler that holds objects in memory. It expects path-style URLs, and ignores
// the bucket's name in them. Like Google Cloud Storage, it responds with 404 to the deletion of a
// missing object.
type Bucket struct {
	mu       sync.Mutex
	objects  map[string][]byte
	parts    map[string]map[int][]byte // the parts of incomplete uploads, by key and part number
	faults   Faults
	injected Counts
}

// New returns an empty bucket without faults.
func New() *Bucket {
	return &Bucket{objects: make(map[string][]byte), parts: make(map[string]map[int][]byte)}
}

// ServeHTTP implements http.Handler.
func (b *Bucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		writeError(w, http.StatusBadRequest, "IncompleteBody")
		return
	}
	if b.drawThrottle() {
		writeError(w, http.StatusServiceUnavailable, "SlowDown")
		return
	}
	_, key, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	w.Header().Set("ETag", `"constant"`)
	switch {
	case key == "":
		b.list(w, r.URL.Query().Get("prefix"))
	case r.Method == http.MethodGet:
		b.get(w, r, key)
	case r.Method == http.MethodDelete && !r.URL.Query().Has("uploadId"):
		b.delete(w, key)
	default:
		b.upload(w, r, key, body)
	}
}

func writeError(w http.ResponseWriter, status int, code string) {
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, "<Error><Code>%[1]s</Code><Message>%[1]s</Message></Error>", code)
}

func (b *Bucket) list(w http.ResponseWriter, prefix string) {
	type object struct {
		Key  string
		Size int
	}
	var result struct {
		XMLName  xml.Name `xml:"ListBucketResult"`
		Contents []object
	}
	b.mu.Lock()
	for key, content := range b.objects {
		if strings.HasPrefix(key, prefix) {
			result.Contents = append(result.Contents, object{key, len(content)})
		}
	}
	b.mu.Unlock()
	_ = xml.NewEncoder(w).Encode(result) // the client sees a failed write
}

func (b *Bucket) get(w http.ResponseWriter, r *http.Request, key string) {
	b.mu.Lock()
	content, found := b.objects[key]
	b.mu.Unlock()
	if !found {
		writeError(w, http.StatusNotFound, "NoSuchKey")
		return
	}
	http.ServeContent(&breakingWriter{ResponseWriter: w, bucket: b}, r, "", time.Now(), bytes.NewReader(content))
}

func (b *Bucket) delete(w http.ResponseWriter, key string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, found := b.objects[key]; !found {
		writeError(w, http.StatusNotFound, "NoSuchKey")
		return
	}
	delete(b.objects, key)
	w.WriteHeader(http.StatusNoContent)
}

// upload handles a simple upload, or one request of a multipart upload.
func (b *Bucket) upload(w http.ResponseWriter, r *http.Request, key string, body []byte) {
	query := r.URL.Query()
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case query.Has("uploads"):
		b.parts[key] = make(map[int][]byte)
		_, _ = io.WriteString(w, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
	case !query.Has("uploadId"):
		b.objects[key] = body
	case b.parts[key] == nil:
		writeError(w, http.StatusNotFound, "NoSuchUpload")
	case r.Method == http.MethodPut:
		number, _ := strconv.Atoi(query.Get("partNumber"))
		b.parts[key][number] = body
	case r.Method == http.MethodDelete:
		delete(b.parts, key)
		w.WriteHeader(http.StatusNoContent)
	default:
		var content []byte
		for _, number := range slices.Sorted(maps.Keys(b.parts[key])) {
			content = append(content, b.parts[key][number]...)
		}
		b.objects[key] = content
		delete(b.parts, key)
		_, _ = io.WriteString(w, "<CompleteMultipartUploadResult><Bucket>bucket</Bucket></CompleteMultipartUploadResult>")
	}
}
