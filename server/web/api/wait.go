package api

import (
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// submitAndWait serves a POST with Prefer: wait. If the request submits one task, it waits for the
// task, and responds with the task's record: with 201 if the task has finished, and with 202 if it
// has not. Any other request is served as usual.
func (h *Handler) submitAndWait(w http.ResponseWriter, r *http.Request, req *apiRequest) {
	collection := r.URL.Path
	if collection != "/v1/tasks" && collection != "/tasks" {
		h.mux.ServeHTTP(w, r)
		return
	}
	// Pass the trace context on as metadata, as the gateway's own handlers do.
	ctx, err := runtime.AnnotateContext(r.Context(), h.mux, r, taskraftv1.TaskService_SubmitTask_FullMethodName)
	if err != nil {
		handleError(r.Context(), h.mux, plainMarshaler, w, r, err)
		return
	}
	spec := &taskraftv1.TaskSpec{}
	err = plainMarshaler.NewDecoder(r.Body).Decode(spec)
	if errors.Is(err, io.EOF) {
		err = errors.New("the body is empty, want a task")
	}
	if err != nil {
		handleError(ctx, h.mux, plainMarshaler, w, r, malformedError(err.Error()))
		return
	}
	tasks := taskraftv1.NewTaskServiceClient(h.conn)
	receipt, err := tasks.SubmitTask(ctx, &taskraftv1.SubmitTaskRequest{Task: spec})
	if err != nil {
		handleError(ctx, h.mux, plainMarshaler, w, r, err)
		return
	}
	addResponseWarnings(ctx, receipt.GetWarnings())
	setPositionHeaders(w.Header(), receipt.GetPosition())
	w.Header().Set("Location", collection+"/"+strconv.FormatUint(receipt.GetId(), 10))
	waitResp, err := tasks.WaitTask(ctx, &taskraftv1.WaitTaskRequest{Id: receipt.GetId(), Timeout: durationpb.New(req.headers.wait)})
	status, task := http.StatusAccepted, waitResp.GetTask()
	// The submit has succeeded but the wait has failed, so respond with only the task's id.
	if err != nil {
		task = &taskraftv1.Task{Id: receipt.GetId()}
	} else {
		setPreferenceApplied(w.Header(), req.headers.wait)
		setPositionHeaders(w.Header(), waitResp.GetPosition())
	}
	if waitResp.GetDone() {
		status = http.StatusCreated
	}
	body, err := plainMarshaler.Marshal(task)
	if err != nil {
		handleError(ctx, h.mux, plainMarshaler, w, r, err)
		return
	}
	w.Header().Set("Content-Type", mimeJSON)
	w.WriteHeader(status)
	_, _ = w.Write(body) // fails only if the client has disconnected
}

// setPreferenceApplied sets the header that confirms that Prefer: wait was honoured.
func setPreferenceApplied(h http.Header, wait time.Duration) {
	h.Set("Preference-Applied", "wait="+strconv.Itoa(int(wait/time.Second)))
}
