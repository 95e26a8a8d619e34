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
var embeddedFiles embed.FS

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
	cfg         Config
	mux         *http.ServeMux
	tasks       taskraftv1.TaskServiceClient
	queues      taskraftv1.QueueServiceClient
	schedules   taskraftv1.ScheduleServiceClient
	dead        taskraftv1.DeadServiceClient
	clusters    taskraftv1.ClusterServiceClient
	seriesStore *history.Store
	sparklines  *sparklineStore
	chartCache  chartCache
	trends      trendCache
	deadCache   deadGroupCache
	leaderLog   leaderLog
	batches     taskraftv1.BatchServiceClient
	events      taskraftv1.EventServiceClient
	taskEvents  taskEventCache
	previews    previewCache
	callbacks   callbackSearchCache
	workers     taskraftv1.WorkerServiceClient
	health      *healthMonitor
	undos       undoStore
	logins      *auth.Logins
	members     memberCache
	cancel      context.CancelFunc
	ctx         context.Context
	wg          sync.WaitGroup
}

var (
	templates     = pageTemplates()
	teamTemplates = pageTemplates("pages/team/names.html") // for viewers that may watch only some queues
	staticAssets  = loadAssets()
)

// New returns the dashboard of one master and begins to sample it.
func New(cfg Config) *Handler {
	h := &Handler{
		cfg: cfg, mux: http.NewServeMux(), seriesStore: history.Open(cfg.History, cfg.Logger), sparklines: newSparklineStore(), logins: auth.NewLogins(cfg.Callers, cfg.Name, cfg.Node),
		tasks: taskraftv1.NewTaskServiceClient(blobRefConn{cfg.Conn}), queues: taskraftv1.NewQueueServiceClient(cfg.Conn),
		schedules: taskraftv1.NewScheduleServiceClient(cfg.Conn), dead: taskraftv1.NewDeadServiceClient(cfg.Conn),
		clusters: taskraftv1.NewClusterServiceClient(cfg.Conn), health: newHealthMonitor(),
		batches: taskraftv1.NewBatchServiceClient(cfg.Conn), workers: taskraftv1.NewWorkerServiceClient(cfg.Conn),
		events: taskraftv1.NewEventServiceClient(cfg.Conn),
	}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	h.mux.HandleFunc("GET /ui/{$}", h.pageHandler("overview", h.loadOverview))
	h.mux.HandleFunc("GET /ui/queues", h.pageHandler("queues", h.loadQueueList))
	h.mux.HandleFunc("GET /ui/queues/{name}", h.pageHandler("queue", h.loadQueuePage))
	h.mux.HandleFunc("GET /ui/tasks", dropEmptyParams(h.pageHandler("tasks", h.loadTaskList)))
	h.mux.HandleFunc("GET /ui/tasks/{id}", h.pageHandler("task", h.loadTaskPage))
	h.mux.HandleFunc("GET /ui/tasks/{id}/{part}", h.serveTaskPart)
	h.mux.HandleFunc("GET /ui/output/{id}/{fence}/{part}", h.serveAttemptOutput)
	h.mux.HandleFunc("GET /ui/workflows", h.pageHandler("workflows", h.loadWorkflowList))
	h.mux.HandleFunc("GET /ui/batches", h.pageHandler("batches", h.loadBatchList))
	h.mux.HandleFunc("GET /ui/batches/{id}", h.pageHandler("batch", h.loadBatchPage))
	h.mux.HandleFunc("GET /ui/broadcasts", h.pageHandler("broadcasts", h.loadBroadcastList))
	h.mux.HandleFunc("GET /ui/broadcasts/{id}", h.pageHandler("broadcast", h.loadBroadcastPage))
	h.mux.HandleFunc("GET /ui/workers", h.pageHandler("workers", h.loadWorkerList))
	h.mux.HandleFunc("GET /ui/workers/{id}", h.pageHandler("worker", h.loadWorkerPage))
	h.mux.HandleFunc("GET /ui/events", dropEmptyParams(h.pageHandler("events", h.loadEventList)))
	h.mux.HandleFunc("GET /ui/tokens", h.pageHandler("tokens", h.loadTokenList))
	h.mux.HandleFunc("GET /ui/tokens/{name}", h.pageHandler("token", h.loadTokenPage))
	h.mux.HandleFunc("GET /ui/find", h.handleSearch)
	h.mux.HandleFunc("GET /ui/save/{file}", h.serveDownload)
	h.mux.HandleFunc("GET /ui/schedules", h.pageHandler("schedules", h.loadScheduleList))
	h.mux.HandleFunc("GET /ui/schedule", h.pageHandler("schedule", h.loadScheduleForm))
	h.mux.HandleFunc("POST /ui/schedule", h.handleSaveSchedule)
	h.mux.HandleFunc("GET /ui/dead", h.pageHandler("dead", h.loadErrorList))
	h.mux.HandleFunc("GET /ui/errors/{key}", h.pageHandler("cause", h.loadErrorPage))
	h.mux.HandleFunc("GET /ui/rerun/{id}", h.pageHandler("rerun", h.loadRerunForm))
	h.mux.HandleFunc("POST /ui/rerun/{id}", h.handleRerun)
	h.mux.HandleFunc("GET /ui/limits/{name}", h.pageHandler("limits", h.loadLimitsForm))
	h.mux.HandleFunc("POST /ui/limits/{name}", h.handleSetLimits)
	h.mux.HandleFunc("GET /ui/backfill/{name}", h.pageHandler("backfill", h.loadBackfillForm))
	h.mux.HandleFunc("POST /ui/backfill/{name}", h.handleBackfill)
	h.mux.HandleFunc("GET /ui/cluster", h.pageHandler("cluster", h.loadClusterPage))
	h.mux.HandleFunc("GET /ui/submit", h.pageHandler("submit", h.loadSubmitForm))
	h.mux.HandleFunc("POST /ui/submit", h.handleSubmit)
	h.mux.HandleFunc("POST /ui/do", h.handleAction)
	h.mux.HandleFunc("GET /ui/live", h.serveLive)
	h.mux.HandleFunc("GET /ui/charts", h.serveChartValues)
	h.mux.HandleFunc("GET /ui/login", h.serveLoginForm)
	h.mux.HandleFunc("POST /ui/login", h.handleLogin)
	h.mux.HandleFunc("GET "+cliLoginPath, h.serveCLILoginForm)
	h.mux.HandleFunc("GET /ui/login/sso", h.beginSignIn)
	h.mux.HandleFunc("GET /ui/login/callback", h.finishSignIn)
	h.mux.HandleFunc("POST /ui/logout", h.handleLogout)
	h.mux.HandleFunc("POST /ui/code", h.handleLoginCode)
	h.mux.Handle("GET /ui/static/", http.StripPrefix("/ui/static/"+staticAssets.version+"/", staticAssets))
	h.wg.Go(func() { h.runSampler(h.ctx) })
	h.wg.Go(func() { h.runHealthMonitor(h.ctx) })
	return h
}

// Close ends the sampling and the streams.
func (h *Handler) Close() {
	h.cancel()
	h.wg.Wait()
	h.seriesStore.Close()
}

// ServeHTTP implements http.Handler.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h.setSecurityHeaders(w, r)
	_, pattern := h.mux.Handler(r)
	if pattern == "" {
		if allowed := h.allowedMethods(r); len(allowed) > 0 {
			problem.WriteAllowedMethods(w, r, allowed...)
			return
		}
		if auth.FromContext(r.Context()) == nil { // the layout names the masters
			http.NotFound(w, r)
			return
		}
		h.showError(w, r, http.StatusNotFound, "Page not found.")
		return
	}
	if routeReadsState(pattern) && !h.awaitCatchUp(r.Context()) {
		h.showCatchingUp(w, r)
		return
	}
	if from := remoteAddr(r); from != nil { // calls have it, as those over gRPC do
		r = r.WithContext(peer.NewContext(r.Context(), &peer.Peer{Addr: from}))
	}
	h.mux.ServeHTTP(w, r)
}

func (h *Handler) setSecurityHeaders(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Content-Security-Policy", h.contentSecurityPolicy(r))
	header.Set("Referrer-Policy", "same-origin") // with none, browsers hide a form's origin
	if isSecureContext(r) {
		header.Set("Cross-Origin-Opener-Policy", "same-origin")
	}
	header.Set("Cache-Control", "no-store")
}

// allowedMethods returns those that a path has.
func (h *Handler) allowedMethods(r *http.Request) []string {
	var out []string
	for _, m := range []string{http.MethodGet, http.MethodPost} {
		probe := r.Clone(r.Context())
		probe.Method = m
		if _, pattern := h.mux.Handler(probe); pattern != "" {
			out = append(out, m)
		}
	}
	return out
}

// contentSecurityPolicy allows what comes from this master, and to ask the others whether they
// live, should this one be lost. Who is not let in does not hear where they are.
func (h *Handler) contentSecurityPolicy(r *http.Request) string {
	var connect strings.Builder
	connect.WriteString("connect-src 'self'")
	if auth.FromContext(r.Context()) != nil {
		for _, m := range h.members.get(r.Context(), h.cfg.Node) {
			if m.HTTP != "" && m.Name != h.cfg.Name {
				connect.WriteString(" " + urlScheme(r) + m.HTTP)
			}
		}
	}
	return "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; " + connect.String() +
		"; form-action 'self'; frame-ancestors 'none'; base-uri 'self'; require-trusted-types-for 'script'; trusted-types taskraft"
}

// memberCache remembers the masters for a moment: to ask them costs a round trip.
type memberCache struct {
	mu        sync.Mutex
	fetchedAt time.Time
	list      []cluster.Member
}

func (m *memberCache) get(ctx context.Context, n Node) []cluster.Member {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.fetchedAt) > time.Second || len(m.list) == 0 { // there are none before there is a cluster
		ctx, cancel := context.WithTimeout(ctx, peerWaitTimeout) // one that hangs holds up no page
		defer cancel()
		m.list, m.fetchedAt = n.Members(ctx), time.Now()
	}
	return m.list
}

// pageView is what every page shows, and its own data.
type pageView struct {
	viewer
	Page, Title string
	Root, Here  string // where links begin, and the page itself from there
	Static      string
	Name        string
	Leader      leader.Leader
	Term, Index uint64
	Age         time.Duration
	Stale       bool // there was no contact to the leader lately
	Trouble     healthBanner
	Alerts      []alert
	Others      string      // addresses of the other masters, for when this one is lost
	Path        string      // with its query
	Said        string      // what an action did
	Undo        *undoAction // takes that back
	Refused     string      // why an action did nothing
	Lost        string      // the master that the page came from
	Sought      string      // the text of the search box
	Now         time.Time
	Data        any
	Refreshable bool
	sparklines  *sparklineStore
	trend       func(stateview.Scope, string) queueTrend
	coverage    func() sampleCoverage
}

// stillPage is the data of a page that may be one that must not refresh itself: a form, or a costly search.
type stillPage interface{ Still() bool }

// pageHandler serves a page whose data comes from load.
func (h *Handler) pageHandler(name string, load func(*http.Request) (title string, data any, err error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if after := r.URL.Query().Get("after"); after != "" {
			h.awaitIndex(r.Context(), after) // what the leader has done is seen here, too
		}
		index := h.cfg.Node.Position().Index // before: a change during the load makes the page be read again
		title, data, err := load(r)
		if err != nil {
			status, detail := errorStatus(err)
			h.showError(w, r, status, detail)
			return
		}
		v := h.newPageView(r, name, title)
		s, ok := data.(stillPage)
		v.Data, v.Index, v.Refreshable = data, index, !ok || !s.Still()
		if v.Said = doneMessage(r.URL.Query().Get("said")); v.Said != "" {
			if v.Undo = h.undos.get(r.URL.Query().Get("undo")); v.Undo != nil {
				v.Said = cmp.Or(v.Undo.Said, v.Said)
			}
		}
		h.render(w, http.StatusOK, v)
	}
}

func (h *Handler) newPageView(r *http.Request, name, title string) *pageView {
	pos := h.cfg.Node.Position()
	leader, _ := h.cfg.Node.Leader()
	caller, health := auth.FromContext(r.Context()), h.health.get(r.Context())
	v := &pageView{
		viewer: viewer{caller, caller != nil && caller.HasBrowserSession() || r.Header.Get(auth.UIHeader) != ""},
		Page:   name, Title: title, Name: h.cfg.Name, Leader: leader,
		Root: relativeRoot(r), Here: strings.TrimPrefix(r.URL.RequestURI(), "/"), Static: "ui/static/" + staticAssets.version,
		Term: pos.Term, Index: pos.Index, Age: pos.Age, Stale: pos.Age > 2*time.Second || leader.Name == "", Trouble: newHealthBanner(health, requestViewer(r)),
		Path: r.URL.RequestURI(), Now: time.Now(), sparklines: h.sparklines, trend: h.scopedTrend, coverage: h.trendCoverage, Alerts: visibleAlerts(health, requestViewer(r)),
	}
	var others []string
	for _, m := range h.members.get(r.Context(), h.cfg.Node) {
		if m.HTTP != "" && m.Name != h.cfg.Name && !isProxied(r) {
			others = append(others, m.HTTP)
		}
		if m.Name == r.URL.Query().Get("lost") {
			v.Lost = m.Name
		}
	}
	v.Others = strings.Join(others, " ")
	return v
}

func (h *Handler) render(w http.ResponseWriter, status int, v *pageView) {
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

// showError shows an error, on a page.
func (h *Handler) showError(w http.ResponseWriter, r *http.Request, status int, detail string) {
	v := h.newPageView(r, "error", http.StatusText(status))
	v.Refused = detail
	h.render(w, status, v)
}

// sharedTemplates are the files that every page needs.
var sharedTemplates = []string{"layout", "parts", "names", "trouble", "matching", "form", "errors"}

// pageTemplates returns each page together with the layout. A page is parsed when it is first used: parsing
// all of them at the start would take longer than most commands of this binary.
func pageTemplates(overrides ...string) map[string]func() *template.Template {
	out := make(map[string]func() *template.Template)
	names, err := fs.Glob(embeddedFiles, "pages/*.html")
	if err != nil {
		panic(err) // it is built in
	}
	for _, name := range names {
		base := strings.TrimSuffix(path.Base(name), ".html")
		if slices.Contains(sharedTemplates, base) {
			continue
		}
		out[base] = sync.OnceValue(func() *template.Template {
			t := template.New(base).Funcs(templateFuncs)
			for _, part := range sharedTemplates {
				template.Must(t.ParseFS(embeddedFiles, "pages/"+part+".html"))
			}
			return template.Must(t.ParseFS(embeddedFiles, append([]string{name}, overrides...)...))
		})
	}
	return out
}

// assetFiles are the static files, under a path that changes with them.
type assetFiles struct {
	http.Handler
	version string
}

func loadAssets() *assetFiles {
	dir, err := fs.Sub(embeddedFiles, "static")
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
