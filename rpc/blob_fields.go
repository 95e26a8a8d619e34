package rpc

import (
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// blobAdvice is appended to the error for a value that is too large to be sent inline.
const blobAdvice = ": upload up to 16 MiB as a blob (POST /v1/blobs), as current SDKs do automatically"

func (v *violations) checkBlobRef(field, ref string) {
	if blobref.Size(ref) == 0 {
		v.add(field, "got %s, want the reference that an upload has returned", quoted(ref))
	}
}

// checkValue validates a payload or a result, which is either inline or a blob reference.
func (s *Server) checkValue(v *violations, field string, inline []byte, ref string, maxBytes int) {
	switch {
	case len(inline) > maxBytes:
		v.add(field, "got %d bytes, want at most %d"+blobAdvice, len(inline), maxBytes)
	case ref == "":
	case len(inline) > 0:
		v.add(field+"_blob", "cannot be combined with %s", field)
	default:
		s.checkBlobRefs(v, field+"_blob", ref)
	}
}

func (s *Server) checkBlobRefs(v *violations, field string, refs ...string) {
	if len(refs) > blobref.MaxAttachments {
		v.add(field, "got %d, want at most %d", len(refs), blobref.MaxAttachments)
		return
	}
	for _, ref := range refs {
		v.checkBlobRef(field, ref)
	}
}

// checkNoBlobs validates a task spec that is stored for later or copied, and so cannot own blobs.
// It reports whether the spec has no blobs and its payload fits inline.
func (s *Server) checkNoBlobs(v *violations, prefix, where string, in *taskraftv1.TaskSpec) bool {
	switch {
	case in.GetPayloadBlob() != "":
		v.add(prefix+"payload_blob", "not allowed in %s, whose payload has at most %d bytes", where, s.cfg.MaxPayload)
	case len(in.GetAttachments()) > 0:
		v.add(prefix+"attachments", "not allowed in %s", where)
	case len(in.GetPayload()) > s.cfg.MaxPayload:
		v.add(prefix+"payload", "got %d bytes, want at most %d in %s", len(in.GetPayload()), s.cfg.MaxPayload, where)
	default:
		return true
	}
	return false
}

// blobStatus converts the cluster's blob usage to its API form.
func (s *Server) blobStatus(u fsm.BlobUsage) *taskraftv1.BlobStatus {
	return &taskraftv1.BlobStatus{
		MaxPayload: uint32(s.cfg.MaxPayload), MaxResult: uint32(s.cfg.MaxResult), Used: uint64(u.Used), Limit: uint64(u.Limit),
		HeldQueues: uint32(u.HeldQueues),
	}
}

func blobHoldings(q *fsm.Queue) (all []*taskraftv1.BlobHolding) {
	for state, size := range q.BlobBytes {
		if size > 0 {
			all = append(all, &taskraftv1.BlobHolding{State: taskraftv1.TaskState(state), Size: uint64(size)})
		}
	}
	return all
}
