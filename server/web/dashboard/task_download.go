package dashboard

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server/web/problem"
)

const noSuchOutputText = "The task has no such output, or you do not have permission to read it."

// serveTaskDownload serves the raw bytes of one part of a task, such as its payload or result, for
// copying or downloading.
func (h *Handler) serveTaskDownload(w http.ResponseWriter, r *http.Request) {
	t, err := h.getTask(r.Context(), pathTaskID(r))
	if err != nil {
		p := problem.FromError(err)
		h.showError(w, r, p.Status, p.Detail)
		return
	}
	part := r.PathValue("part")
	if blobref.Size(part) > 0 {
		h.downloadBlob(w, r, t, part)
		return
	}
	data := taskPartBytes(t, part)
	if part == "output" {
		if stored, _ := h.newOutputReader(r, t).readPage(lastAttemptFence(t), 0, 1, ""); len(stored.GetOutput()) > 0 { // stream stored output, because it may not fit into memory
			redirect(w, r, fmt.Sprintf("/ui/output/%d/%d/output", t.GetId(), lastAttemptFence(t)))
			return
		}
		data = h.liveOutput(r, t)
	}
	if len(data) == 0 {
		h.showError(w, r, http.StatusNotFound, noSuchOutputText)
		return
	}
	setAttachmentHeaders(w, fmt.Sprintf("task-%d-%s", t.GetId(), part))
	_, _ = w.Write(data) // fails only if the browser has disconnected
}

// setAttachmentHeaders sets the headers that make a response download as a text file.
func setAttachmentHeaders(w http.ResponseWriter, name string) {
	header := w.Header()
	header.Set("Content-Type", "text/plain; charset=utf-8") // a browser must never render the content as a page
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Content-Disposition", `attachment; filename="`+name+`.txt"`)
}

// taskPartBytes returns the part of a task that a URL names, or nil.
func taskPartBytes(t *taskraftv1.Task, part string) []byte {
	kind, number, _ := strings.Cut(part, "-")
	n, err := strconv.Atoi(number)
	switch p := parseCommandResult(t, t.GetResult()); {
	case part == "payload":
		return t.GetSpec().GetPayload()
	case part == "result":
		return t.GetResult()
	case part == "stdout" && p != nil:
		return p.stdout()
	case part == "stderr" && p != nil:
		return p.stderr()
	case err != nil || n < 0:
	case kind == "late" && n < len(t.GetSuperseded()):
		if p := parseCommandResult(t, t.GetSuperseded()[n].GetResult()); p != nil {
			return slices.Concat(p.stdout(), p.stderr())
		}
		return t.GetSuperseded()[n].GetResult()
	case kind == "step" && n < len(t.GetSteps()):
		return t.GetSteps()[n].GetResult()
	}
	return nil
}
