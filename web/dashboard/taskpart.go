package dashboard

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/web/problem"
)

const noSuchOutputText = "The task has no such output, or you do not have permission to read it."

// serveTaskPart serves one text of a task as its bytes are, to be copied or kept.
func (h *Handler) serveTaskPart(w http.ResponseWriter, r *http.Request) {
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
		if stored, _ := h.newOutputReader(r, t).readPage(lastFence(t), 0, 1, ""); len(stored.GetOutput()) > 0 { // it may not fit in memory
			redirect(w, r, fmt.Sprintf("/ui/output/%d/%d/output", t.GetId(), lastFence(t)))
			return
		}
		data = h.liveOutput(r, t)
	}
	if len(data) == 0 {
		h.showError(w, r, http.StatusNotFound, noSuchOutputText)
		return
	}
	setAttachmentHeaders(w, fmt.Sprintf("task-%d-%s", t.GetId(), part))
	_, _ = w.Write(data) // the browser is gone: the error is of no use
}

// setAttachmentHeaders sets the headers of a text file to download.
func setAttachmentHeaders(w http.ResponseWriter, name string) {
	header := w.Header()
	header.Set("Content-Type", "text/plain; charset=utf-8") // whatever it is, no browser may take it for a page
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Content-Disposition", `attachment; filename="`+name+`.txt"`)
}

// taskPartBytes returns a text of a task by its name in an address.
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
