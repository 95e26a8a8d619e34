package web_test

import (
	"strings"
	"testing"
)

func TestSubmitThatWaitsKeepsItsTraceContext(t *testing.T) {
	m := startMaster(t)
	const traceID = "4bf92f3577b34da6a3ce929d0e0e4736"
	got := m.wantStatus(202, "POST", "/v1/tasks", `{"kind": "a"}`, "Prefer", "wait=1",
		"Traceparent", "00-"+traceID+"-00f067aa0ba902b7-01", "Tracestate", "shop=1")
	if !strings.Contains(got.stringAt("spec", "traceparent"), traceID) {
		t.Errorf("got %s, want the trace %s", got.raw, traceID)
	}
	if got.stringAt("spec", "tracestate") != "shop=1" {
		t.Errorf("got %s, want the trace state shop=1", got.raw)
	}
}

// The body of the response is the task, so the warnings of the submit go into a header.
func TestSubmitThatWaitsWarnsInHeader(t *testing.T) {
	m := startMaster(t)
	got := m.wantStatus(202, "POST", "/v1/tasks", `{"kind": "a", "delay": "20000h"}`, "Prefer", "wait=1")
	if warning := got.header.Get("Taskraft-Warning"); !strings.Contains(warning, "more than a year") {
		t.Errorf("got the warning %q", warning)
	}
}
