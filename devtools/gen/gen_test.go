package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"slices"
	"testing"
)

func TestReplaceSection(t *testing.T) {
	got, err := replaceSection("a\n# BEGIN GENERATED here\nold\nold\n# END GENERATED\nb\n", "new\n")
	if want := "a\n# BEGIN GENERATED here\nnew\n# END GENERATED\nb\n"; err != nil || got != want {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	for _, text := range []string{"", "BEGIN GENERATED\n", "END GENERATED\nBEGIN GENERATED\n", "BEGIN GENERATED END GENERATED\n"} {
		if _, err := replaceSection(text, "new\n"); err == nil {
			t.Errorf("%q: no error", text)
		}
	}
}

func TestScanFindsRoutes(t *testing.T) {
	rs := routeList{
		{"Submit", "POST", "/v1/tasks"},
		{"List", "GET", "/v1/tasks"},
		{"Get", "GET", "/v1/tasks/{id}"},
		{"Delete", "DELETE", "/v1/tasks/{id}"},
		{"Wait", "GET", "/v1/tasks/{id}:wait"},
		{"Kill", "POST", "/v1/tasks/{id}:kill"},
		{"Poll", "POST", "/v1/workers/{worker_id}:poll"},
		{"GetWorker", "GET", "/v1/workers/{worker_id}"},
	}
	for _, tt := range []struct {
		source   string
		inWorker bool
		want     []string
	}{
		{`change("POST", "/v1/tasks", spec)`, false, []string{"Submit"}},
		{`get(f"/v1/tasks/{task.id}?{query}")`, false, []string{"Get"}},
		{"wait(`/v1/tasks/${this.id}:wait?timeout=${wait}`)", false, []string{"Wait"}},
		{`{path: "/v1/tasks/%s", method: http.MethodDelete, ask: "?"},`, false, []string{"Delete"}},
		{`path := "/v1/tasks/"+format(id, 10)+":kill"`, false, []string{"Kill"}},
		{`# as GET /v1/tasks/{id} does`, false, nil},
		{"path = f\"/v1/workers/{self.id}\"\nme.ask(\n  \"poll\", body)", true, []string{"Poll"}},
	} {
		used := rpcSet{}
		if err := rs.scan(tt.source, tt.inWorker, used); err != nil || !slices.Equal(slices.Sorted(maps.Keys(used)), tt.want) {
			t.Errorf("%s: found %v, %v; want %v", tt.source, used, err, tt.want)
		}
	}
	if err := rs.scan(`get("/v1/nothing")`, false, rpcSet{}); err == nil {
		t.Error("a path without a route is accepted")
	}
}

func TestCallsAreFollowedThroughPackages(t *testing.T) {
	g := &callGraph{packages: map[string]*types.Package{}, usesByFunc: map[types.Object][]*types.Func{}, usesByDir: map[string][]*types.Func{}}
	fset := token.NewFileSet()
	for _, p := range [][2]string{
		{"rpc/taskraftv1", `package taskraftv1; type TaskServiceClient interface{ GetTask(); KillTask() }`},
		{"client", `package client; import ("context"; "` + modulePath + `/rpc/taskraftv1")
			type Client struct{ stub taskraftv1.TaskServiceClient }
			func (c *Client) Get(context.Context) { c.get() }
			func (c *Client) get() { c.stub.GetTask() }
			func (c *Client) Kill() { c.stub.KillTask() }`},
		{"cli", `package cli; import ("context"; "` + modulePath + `/client")
			type process struct{}
			func (process) Kill() {}
			func run(c *client.Client) { c.Get(context.Background()); process{}.Kill() }`},
	} {
		f, err := parser.ParseFile(fset, p[0], p[1], parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		g.add(p[0], fset, []*ast.File{f})
	}
	for dir, want := range map[string][]string{"client": {"TaskService.GetTask", "TaskService.KillTask"}, "cli": {"TaskService.GetTask"}} {
		if got := slices.Sorted(maps.Keys(g.reachableRPCs(dir))); !slices.Equal(got, want) {
			t.Errorf("%s calls %v, want %v", dir, got, want)
		}
	}
}

func TestLimitsAreReadFromTheDescription(t *testing.T) {
	for _, tt := range []struct {
		scalar, text string
		want         valueRange // the zero value means that parsing must fail
	}{
		{"duration", "One attempt, from 1 ms to 30 days.", valueRange{1e6, 30 * 86400e9}},
		{"duration", "At most a year. Not with `run_at`.", valueRange{0, 365 * 86400e9}},
		{"int", "From -100 to 10,000.", valueRange{-100, 10000}},
		{"string", "At most one task has it. At most 2 KiB.", valueRange{0, 2048}},
		{"string", "At most 1.5 KiB.", valueRange{}},
		{"string", "At most 2 MiB.", valueRange{}},
		{"string", "At most 8 bytes, or at most 9 bytes.", valueRange{}},
		{"duration", "From 1 to 5 minutes.", valueRange{}},
		{"int", "Any number.", valueRange{}},
	} {
		if got, ok := parseLimit(tt.scalar, tt.text); ok != (tt.want != valueRange{}) || (ok && got != tt.want) {
			t.Errorf("%q: got %v, %v, want %v", tt.text, got, ok, tt.want)
		}
	}
}
