package record

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// BlobRef returns the reference that names a blob with these bytes. It consists of their SHA-256
// and their size.
func BlobRef(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:]) + "-" + strconv.Itoa(len(data))
}

// BlobSize returns the size that a blob's reference encodes, or 0 for the empty reference.
func BlobSize(ref string) int64 {
	_, digits, ok := strings.Cut(ref, "-")
	if !ok {
		return 0
	}
	n, _ := strconv.ParseUint(digits, 10, 32)
	return int64(n)
}

// Blobs returns the references to t's large payload, large result and attachments, or nil. The caller must not change
// them.
func (t *Task) Blobs() *fsmpb.BlobsRecord {
	if t.Extras == nil {
		return nil
	}
	return t.Extras.Blobs
}

// OwnedBlobs returns the references to all blobs that t keeps alive, including those of its steps.
func (t *Task) OwnedBlobs() []string { return append(BlobRefs(t.Blobs()), t.Steps().ownedBlobRefs...) }

// OutcomeBlobs returns the references to the blobs that clients wait for. These blobs hold t's
// result, the values that its handler has published, and its handler's answers to signals.
func (t *Task) OutcomeBlobs() (refs []string) {
	if result := t.Blobs().GetResult(); result != "" {
		refs = append(refs, result)
	}
	s := t.Steps()
	if s.valueAndAnswerUsage.Large == 0 {
		return refs
	}
	for i := range s.Done {
		if d := &s.Done[i]; d.IsPublished() && d.Blob != "" {
			refs = append(refs, d.Blob)
		}
	}
	return refs
}

// InputBlob returns the reference to the blob that holds t's Input, or "" if the input is not a
// large value.
func (t *Task) InputBlob() string {
	if t.HasRestarted() {
		return t.Steps().Done[0].Blob
	}
	return t.Blobs().GetPayload()
}

// NewBlobs returns a record with these references, or nil if all are empty.
func NewBlobs(payload, result string, attachments []string) *fsmpb.BlobsRecord {
	if len(payload)+len(result)+len(attachments) == 0 {
		return nil
	}
	return &fsmpb.BlobsRecord{Payload: payload, Result: result, Attachments: attachments}
}

// BlobsFromSpec returns the blob references of a submitted task, or nil if it has none.
func BlobsFromSpec(spec *fsmpb.TaskSpec) *fsmpb.BlobsRecord {
	return NewBlobs(spec.GetPayloadBlob(), "", spec.GetAttachments())
}

// BlobRefs lists the references in b, which may be nil.
func BlobRefs(b *fsmpb.BlobsRecord) []string {
	if b == nil {
		return nil
	}
	return slices.DeleteFunc(append([]string{b.Payload, b.Result}, b.Attachments...), func(ref string) bool { return ref == "" })
}

// InputBlobBytes returns the size of the large payload and the attachments in b, which may be nil.
func InputBlobBytes(b *fsmpb.BlobsRecord) (n int64) {
	if b == nil {
		return 0
	}
	for _, ref := range b.Attachments {
		n += BlobSize(ref)
	}
	return n + BlobSize(b.Payload)
}

// NeedsBlobs reports whether a worker must be able to download blobs to run t.
func (t *Task) NeedsBlobs() bool { return InputBlobBytes(t.Blobs()) > 0 || t.Steps().replayNeedsBlobs }
