package dashboard

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"html/template"
	"io/fs"
	"log/slog"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/erasure"
	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/sso"
	"github.com/taskraft/taskraft/web/history"
	"github.com/taskraft/taskraft/web/problem"
)

//go:embed pages static
var files embed.FS

// Node is what the pages show of a master.
type Node interface {
	stateview.Node
	auth.Peers
	ClusterID() string
	Status() cluster.Status
	Position() leader.Position
	CaughtUp() bool
	CatchUp(context.Context) error
	Leader() (leader.Leader, <-chan struct{})
	Members(context.Context) []cluster.Member
	Erased() *erasure.Set
	TakeAttemptStats() []cluster.AttemptStats
	Events(cluster.EventsFrom, events.Filter) (*events.Stream, error)
	MoreEvents(context.Context, *events.Stream) error
	EventRange() (oldest, last uint64)
}

// Config is what the dashboard needs.
type Config struct {
	Node Node
	// Conn reads on this master; API acts, on the leader.
	Conn grpc.ClientConnInterface
	API  http.Handler
	// Ask reads what another master, by its HTTP address, answers to this one.
	Ask func(ctx context.Context, to, path string, answer proto.Message) error
	// Callers tells who logs in.
	Callers *auth.Authenticator
	SignIn  sso.SignIn
	Name    string
	// History is the directory of what the charts show; "": they forget it with the process.
	History string
	Logger  *slog.Logger
}

// Handler serves everything under /ui/. Close it after use.
type Handler struct {
	cfg       Config
	mux       *http.ServeMux
	tasks     taskraftv1.TaskServiceClient
	queues    taskraftv1.QueueServiceClient
	schedules taskraftv1.ScheduleServiceClient
	dead      taskraftv1.DeadServiceClient
	clusters  taskraftv1.ClusterServiceClient
	history   *history.Store
	traces    *traces
	drawings  drawings
	trends    trendCache
	deadCache deadCache
	led       leaderLog
	batches   taskraftv1.BatchServiceClient
	events    taskraftv1.EventServiceClient
	trails    trails
	previews  previews
	callbacks callbackSearches
	workers   taskraftv1.WorkerServiceClient
	watch     *watch
	undos     undos
	logins    *auth.Logins
	members   members
	stop      context.CancelFunc
	ended     context.Context
	wg        sync.WaitGroup
}

var (
	templates     = pageTemplates()
	teamTemplates = pageTemplates("pages/team/names.html") // for viewers that may watch only some queues
	static        = assets()
)

// New returns the dashboard of one master and begins to sample it.
func New(cfg Config) *Handler {
	h := &Handler{
		cfg: cfg, mux: http.NewServeMux(), history: history.Open(cfg.History, cfg.Logger), traces: newTraces(), logins: auth.NewLogins(cfg.Callers, cfg.Name, cfg.Node),
		tasks: taskraftv1.NewTaskServiceClient(withBlobs{cfg.Conn}), queues: taskraftv1.NewQueueServiceClient(cfg.Conn),
		schedules: taskraftv1.NewScheduleServiceClient(cfg.Conn), dead: taskraftv1.NewDeadServiceClient(cfg.Conn),
		clusters: taskraftv1.NewClusterServiceClient(cfg.Conn), watch: newWatch(),
		batches: taskraftv1.NewBatchServiceClient(cfg.Conn), workers: taskraftv1.NewWorkerServiceClient(cfg.Conn),
		events: taskraftv1.NewEventServiceClient(cfg.Conn),
	}
	h.ended, h.stop = context.WithCancel(context.Background())
	h.mux.HandleFunc("GET /ui/{$}", h.page("overview", h.overview))
	h.mux.HandleFunc("GET /ui/queues", h.page("queues", h.queueList))
	h.mux.HandleFunc("GET /ui/queues/{name}", h.page("queue", h.queue))
	h.mux.HandleFunc("GET /ui/tasks", tidy(h.page("tasks", h.taskList)))
	h.mux.HandleFunc("GET /ui/tasks/{id}", h.page("task", h.task))
	h.mux.HandleFunc("GET /ui/tasks/{id}/{part}", h.taskPart)
	h.mux.HandleFunc("GET /ui/output/{id}/{fence}/{part}", h.attemptOutput)
	h.mux.HandleFunc("GET /ui/workflows", h.page("workflows", h.workflowList))
	h.mux.HandleFunc("GET /ui/batches", h.page("batches", h.batchList))
	h.mux.HandleFunc("GET /ui/batches/{id}", h.page("batch", h.batch))
	h.mux.HandleFunc("GET /ui/broadcasts", h.page("broadcasts", h.broadcastList))
	h.mux.HandleFunc("GET /ui/broadcasts/{id}", h.page("broadcast", h.broadcast))
	h.mux.HandleFunc("GET /ui/workers", h.page("workers", h.workerList))
	h.mux.HandleFunc("GET /ui/workers/{id}", h.page("worker", h.worker))
	h.mux.HandleFunc("GET /ui/events", tidy(h.page("events", h.eventList)))
	h.mux.HandleFunc("GET /ui/tokens", h.page("tokens", h.tokenList))
	h.mux.HandleFunc("GET /ui/tokens/{name}", h.page("token", h.token))
	h.mux.HandleFunc("GET /ui/find", h.find)
	h.mux.HandleFunc("GET /ui/save/{file}", h.save)
	h.mux.HandleFunc("GET /ui/schedules", h.page("schedules", h.scheduleList))
	h.mux.HandleFunc("GET /ui/schedule", h.page("schedule", h.scheduleEdit))
	h.mux.HandleFunc("POST /ui/schedule", h.scheduleSave)
	h.mux.HandleFunc("GET /ui/dead", h.page("dead", h.errorList))
	h.mux.HandleFunc("GET /ui/errors/{key}", h.page("cause", h.errorPage))
	h.mux.HandleFunc("GET /ui/rerun/{id}", h.page("rerun", h.rerunForm))
	h.mux.HandleFunc("POST /ui/rerun/{id}", h.rerun)
	h.mux.HandleFunc("GET /ui/limits/{name}", h.page("limits", h.limitsForm))
	h.mux.HandleFunc("POST /ui/limits/{name}", h.setLimits)
	h.mux.HandleFunc("GET /ui/backfill/{name}", h.page("backfill", h.backfillForm))
	h.mux.HandleFunc("POST /ui/backfill/{name}", h.backfill)
	h.mux.HandleFunc("GET /ui/cluster", h.page("cluster", h.cluster))
	h.mux.HandleFunc("GET /ui/submit", h.page("submit", h.submitForm))
	h.mux.HandleFunc("POST /ui/submit", h.submit)
	h.mux.HandleFunc("POST /ui/do", h.do)
	h.mux.HandleFunc("GET /ui/live", h.live)
	h.mux.HandleFunc("GET /ui/charts", h.chartValues)
	h.mux.HandleFunc("GET /ui/login", h.loginForm)
	h.mux.HandleFunc("POST /ui/login", h.logIn)
	h.mux.HandleFunc("GET "+cliLogin, h.cliLoginForm)
	h.mux.HandleFunc("GET /ui/login/sso", h.beginSignIn)
	h.mux.HandleFunc("GET /ui/login/callback", h.finishSignIn)
	h.mux.HandleFunc("POST /ui/logout", h.logOut)
	h.mux.HandleFunc("POST /ui/code", h.code)
	h.mux.Handle("GET /ui/static/", http.StripPrefix("/ui/static/"+static.version+"/", static))
	h.wg.Go(func() { h.sample(h.ended) })
	h.wg.Go(func() { h.keepWatch(h.ended) })
	return h
}

// Close ends the sampling and the streams.
func (h *Handler) Close() {
	h.stop()
	h.wg.Wait()
	h.history.Close()
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h.headers(w, r)
	_, pattern := h.mux.Handler(r)
	if pattern == "" {
		if has := h.methods(r); len(has) > 0 {
			problem.WriteAllowedMethods(w, r, has...)
			return
		}
		if auth.FromContext(r.Context()) == nil { // the layout names the masters
			http.NotFound(w, r)
			return
		}
		h.fail(w, r, http.StatusNotFound, "Page not found.")
		return
	}
	if showsTable(pattern) && !h.caughtUp(r.Context()) {
		h.showCatchingUp(w, r)
		return
	}
	if from := addrOf(r); from != nil { // calls have it, as those over gRPC do
		r = r.WithContext(peer.NewContext(r.Context(), &peer.Peer{Addr: from}))
	}
	h.mux.ServeHTTP(w, r)
}

func (h *Handler) headers(w http.ResponseWriter, r *http.Request) {
	head := w.Header()
	head.Set("Content-Security-Policy", h.policy(r))
	head.Set("Referrer-Policy", "same-origin") // with none, browsers hide a form's origin
	if trustworthy(r) {
		head.Set("Cross-Origin-Opener-Policy", "same-origin")
	}
	head.Set("Cache-Control", "no-store")
}

// methods returns those that a path has.
func (h *Handler) methods(r *http.Request) []string {
	var out []string
	for _, m := range []string{http.MethodGet, http.MethodPost} {
		asked := r.Clone(r.Context())
		asked.Method = m
		if _, pattern := h.mux.Handler(asked); pattern != "" {
			out = append(out, m)
		}
	}
	return out
}

// policy allows what comes from this master, and to ask the others whether they
// live, should this one be lost. Who is not let in does not hear where they are.
func (h *Handler) policy(r *http.Request) string {
	var connect strings.Builder
	connect.WriteString("connect-src 'self'")
	if auth.FromContext(r.Context()) != nil {
		for _, m := range h.members.get(r.Context(), h.cfg.Node) {
			if m.HTTP != "" && m.Name != h.cfg.Name {
				connect.WriteString(" " + scheme(r) + m.HTTP)
			}
		}
	}
	return "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; " + connect.String() +
		"; form-action 'self'; frame-ancestors 'none'; base-uri 'self'; require-trusted-types-for 'script'; trusted-types taskraft"
}

// members remembers the masters for a moment: to ask them costs a round trip.
type members struct {
	mu   sync.Mutex
	at   time.Time
	list []cluster.Member
}

func (m *members) get(ctx context.Context, n Node) []cluster.Member {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.at) > time.Second || len(m.list) == 0 { // there are none before there is a cluster
		ctx, cancel := context.WithTimeout(ctx, patience) // one that hangs holds up no page
		defer cancel()
		m.list, m.at = n.Members(ctx), time.Now()
	}
	return m.list
}

// view is what every page shows, and its own data.
type view struct {
	viewer
	Page, Title string
	Root, Here  string // where links begin, and the page itself from there
	Static      string
	Name        string
	Leader      leader.Leader
	Term, Index uint64
	Age         time.Duration
	Stale       bool // there was no contact to the leader lately
	Trouble     trouble
	Alerts      []alert
	Others      string // addresses of the other masters, for when this one is lost
	Path        string // with its query
	Said        string // what an action did
	Undo        *undo  // takes that back
	Refused     string // why an action did nothing
	Lost        string // the master that the page came from
	Sought      string // the text of the search box
	Now         time.Time
	Data        any
	Refreshable bool
	traces      *traces
	trend       func(stateview.Scope, string) queueTrend
	coverage    func() coverage
}

// still is the data of a page that may be one that must not refresh itself: a form, or a costly search.
type still interface{ Still() bool }

// page serves a page whose data comes from load.
func (h *Handler) page(name string, load func(*http.Request) (title string, data any, err error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if after := r.URL.Query().Get("after"); after != "" {
			h.reach(r.Context(), after) // what the leader has done is seen here, too
		}
		index := h.cfg.Node.Position().Index // before: a change during the load makes the page be read again
		title, data, err := load(r)
		if err != nil {
			status, detail := problemOf(err)
			h.fail(w, r, status, detail)
			return
		}
		v := h.view(r, name, title)
		s, ok := data.(still)
		v.Data, v.Index, v.Refreshable = data, index, !ok || !s.Still()
		if v.Said = said(r.URL.Query().Get("said")); v.Said != "" {
			if v.Undo = h.undos.get(r.URL.Query().Get("undo")); v.Undo != nil {
				v.Said = cmp.Or(v.Undo.Said, v.Said)
			}
		}
		h.render(w, http.StatusOK, v)
	}
}

func (h *Handler) view(r *http.Request, name, title string) *view {
	pos := h.cfg.Node.Position()
	leader, _ := h.cfg.Node.Leader()
	caller, seen := auth.FromContext(r.Context()), h.watch.get(r.Context())
	v := &view{
		viewer: viewer{caller, caller != nil && caller.HasBrowserSession() || r.Header.Get(auth.UIHeader) != ""},
		Page:   name, Title: title, Name: h.cfg.Name, Leader: leader,
		Root: root(r), Here: strings.TrimPrefix(r.URL.RequestURI(), "/"), Static: "ui/static/" + static.version,
		Term: pos.Term, Index: pos.Index, Age: pos.Age, Stale: pos.Age > 2*time.Second || leader.Name == "", Trouble: troubleOf(seen, viewerOf(r)),
		Path: r.URL.RequestURI(), Now: time.Now(), traces: h.traces, trend: h.trend, coverage: h.coverage, Alerts: alertsFor(seen, viewerOf(r)),
	}
	var others []string
	for _, m := range h.members.get(r.Context(), h.cfg.Node) {
		if m.HTTP != "" && m.Name != h.cfg.Name && !proxied(r) {
			others = append(others, m.HTTP)
		}
		if m.Name == r.URL.Query().Get("lost") {
			v.Lost = m.Name
		}
	}
	v.Others = strings.Join(others, " ")
	return v
}

func (h *Handler) render(w http.ResponseWriter, status int, v *view) {
	var buf bytes.Buffer
	pages := templates
	if !v.May("watch", auth.AllQueues) {
		pages = teamTemplates
	}
	if err := pages[v.Page]().ExecuteTemplate(&buf, "layout.html", v); err != nil {
		h.cfg.Logger.Error("page not written", "page", v.Page, "err", err)
		http.Error(w, "internal error: see the master's log", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write(buf.Bytes()) // the browser is gone: the error is of no use
}

// fail shows an error, on a page.
func (h *Handler) fail(w http.ResponseWriter, r *http.Request, status int, detail string) {
	v := h.view(r, "error", http.StatusText(status))
	v.Refused = detail
	h.render(w, status, v)
}

// shared are the files that every page needs.
var shared = []string{"layout", "parts", "names", "trouble", "matching", "form", "errors"}

// pageTemplates returns each page together with the layout. A page is parsed when it is first used: parsing
// all of them at the start would take longer than most commands of this binary.
func pageTemplates(overrides ...string) map[string]func() *template.Template {
	out := make(map[string]func() *template.Template)
	names, err := fs.Glob(files, "pages/*.html")
	if err != nil {
		panic(err) // it is built in
	}
	for _, name := range names {
		base := strings.TrimSuffix(path.Base(name), ".html")
		if slices.Contains(shared, base) {
			continue
		}
		out[base] = sync.OnceValue(func() *template.Template {
			t := template.New(base).Funcs(functions)
			for _, part := range shared {
				template.Must(t.ParseFS(files, "pages/"+part+".html"))
			}
			return template.Must(t.ParseFS(files, append([]string{name}, overrides...)...))
		})
	}
	return out
}

// assetFiles are the static files, under a path that changes with them.
type assetFiles struct {
	http.Handler
	version string
}

func assets() *assetFiles {
	dir, err := fs.Sub(files, "static")
	if err != nil {
		panic(err)
	}
	sum := sha256.New()
	err = fs.WalkDir(dir, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := fs.ReadFile(dir, name)
		sum.Write(data)
		return err
	})
	if err != nil {
		panic(err)
	}
	serve := http.FileServerFS(dir)
	return &assetFiles{version: hex.EncodeToString(sum.Sum(nil))[:12], Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
		serve.ServeHTTP(w, r)
	})}
}
