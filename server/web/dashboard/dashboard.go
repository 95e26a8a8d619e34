package dashboard

import (
	"bytes"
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
	"github.com/taskraft/taskraft/server/sso"
	"github.com/taskraft/taskraft/server/web/problem"
	"github.com/taskraft/taskraft/server/web/timeseries"
)

//go:embed pages static
var embeddedFiles embed.FS

// Node is the part of a master that the dashboard uses. *cluster.Node implements it.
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

// Config configures a Handler.
type Config struct {
	Node Node
	// Conn is this master's gRPC API, which pages read from. API is its HTTP API, which forwards
	// changes to the leader.
	Conn grpc.ClientConnInterface
	API  http.Handler
	// Ask requests path from the master with the HTTP address to, and decodes the response into
	// answer.
	Ask func(ctx context.Context, to, path string, answer proto.Message) error
	// Callers authenticates and authorizes users.
	Callers *auth.Authenticator
	SignIn  sso.SignIn
	Name    string
	// History is the directory for the data of the charts. If it is "", the data is lost when the
	// process exits.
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
	seriesStore *timeseries.Store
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
	logins      *auth.Logins
	members     memberCache
	cancel      context.CancelFunc
	ctx         context.Context
	wg          sync.WaitGroup
}

var (
	templates           = pageTemplates()
	restrictedTemplates = pageTemplates("pages/team/names.html") // for viewers that may watch only some queues
	staticAssets        = loadAssets()
)

// New returns the dashboard of one master, and starts its sampler and its health monitor.
func New(cfg Config) *Handler {
	h := &Handler{
		cfg: cfg, mux: http.NewServeMux(), seriesStore: timeseries.Open(cfg.History, cfg.Logger), sparklines: newSparklineStore(), logins: auth.NewLogins(cfg.Callers, cfg.Name, cfg.Node),
		tasks: taskraftv1.NewTaskServiceClient(blobRefConn{cfg.Conn}), queues: taskraftv1.NewQueueServiceClient(cfg.Conn),
		schedules: taskraftv1.NewScheduleServiceClient(cfg.Conn), dead: taskraftv1.NewDeadServiceClient(cfg.Conn),
		clusters: taskraftv1.NewClusterServiceClient(cfg.Conn), health: newHealthMonitor(),
		batches: taskraftv1.NewBatchServiceClient(cfg.Conn), workers: taskraftv1.NewWorkerServiceClient(cfg.Conn),
		events: taskraftv1.NewEventServiceClient(cfg.Conn),
	}
	h.workers = workerReader{h.workers, h}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	h.mux.HandleFunc("GET /ui/{$}", h.pageHandler("overview", h.loadOverview))
	h.mux.HandleFunc("GET /ui/queues", h.pageHandler("queues", h.loadQueueListPage))
	h.mux.HandleFunc("GET /ui/queues/{name}", h.pageHandler("queue", h.loadQueuePage))
	h.mux.HandleFunc("GET /ui/kinds", h.pageHandler("kinds", h.loadKindPage))
	h.mux.HandleFunc("GET /ui/tasks", dropEmptyParams(h.pageHandler("tasks", h.loadTaskList)))
	h.mux.HandleFunc("GET /ui/tasks/{id}", h.pageHandler("task", h.loadTaskPage))
	h.mux.HandleFunc("GET /ui/tasks/{id}/{part}", h.serveTaskDownload)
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
	h.mux.HandleFunc("GET /ui/confirm", h.serveConfirmation)
	h.mux.HandleFunc("GET /ui/live", h.serveLive)
	h.mux.HandleFunc("POST /ui/handover", h.checkHandover)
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

// Close stops the background goroutines and the live streams.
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
		// An unauthenticated client gets a plain 404, because the dashboard's error page would
		// reveal the masters.
		if auth.FromContext(r.Context()) == nil {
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
	if from := remoteAddr(r); from != nil { // give local calls the browser's address, as gRPC does for remote calls
		r = r.WithContext(peer.NewContext(r.Context(), &peer.Peer{Addr: from}))
	}
	h.mux.ServeHTTP(w, r)
}

func (h *Handler) setSecurityHeaders(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Content-Security-Policy", h.contentSecurityPolicy(r))
	header.Set("Referrer-Policy", "same-origin") // with no-referrer, browsers would hide a form's origin
	if isSecureContext(r) {
		header.Set("Cross-Origin-Opener-Policy", "same-origin")
	}
	header.Set("Cache-Control", "no-store")
}

// allowedMethods returns the HTTP methods that have a route for the request's path.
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

// contentSecurityPolicy returns a policy that allows only resources from this master. It also
// allows connections to the other masters, so that a page can find a live master if this one fails.
// An unauthenticated client does not get their addresses.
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

// memberCache caches the list of masters for a second, because fetching it costs a round trip.
type memberCache struct {
	mu        sync.Mutex
	fetchedAt time.Time
	list      []cluster.Member
}

func (m *memberCache) get(ctx context.Context, n Node) []cluster.Member {
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.fetchedAt) > time.Second || len(m.list) == 0 { // the list is empty until the cluster has formed
		ctx, cancel := context.WithTimeout(ctx, peerWaitTimeout) // a master that hangs must not block the page
		defer cancel()
		m.list, m.fetchedAt = n.Members(ctx), time.Now()
	}
	return m.list
}

// pageView is the input of a page's template: the data that every page shows, and the page's own
// Data.
type pageView struct {
	viewer
	Page, Title string
	// Root is the base URL of the page's relative links. Here is the page's own URL, relative to
	// Root.
	Root, Here  string
	Static      string
	Name        string
	Leader      leader.Leader
	Term, Index uint64
	Age         time.Duration
	Stale       bool // there has been no recent contact with the leader
	Trouble     healthBanner
	Alerts      []alert
	Others      string   // the HTTP addresses of the other masters, for failover
	Path        string   // the page's path and query
	Outcome     *outcome // the message of the preceding action; may be nil
	Refused     string   // the message of an error page
	Lost        string   // the failed master that the browser has switched from
	Sought      string   // the text of the search box
	Now         time.Time
	Data        any
	Refreshable bool
	sparklines  *sparklineStore
	trend       func(stateview.Scope, string) queueTrend
	coverage    func() sampleCoverage
}

// refreshDisabler is implemented by page data that can disable automatic refresh, such as a form or an
// expensive search.
type refreshDisabler interface{ Still() bool }

// pageHandler returns a handler that renders the template called name with the data from load.
func (h *Handler) pageHandler(name string, load func(*http.Request) (title string, data any, err error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if after := r.URL.Query().Get("after"); after != "" {
			h.awaitIndex(r.Context(), after) // wait until this master has applied the preceding action
		}
		index := h.cfg.Node.Position().Index // read before loading, so that a concurrent change triggers a refresh
		title, data, err := load(r)
		if err != nil {
			status, detail := errorStatus(err)
			h.showError(w, r, status, detail)
			return
		}
		v := h.newPageView(r, name, title)
		s, ok := data.(refreshDisabler)
		v.Data = data
		v.Index = index
		v.Refreshable = !ok || !s.Still()
		v.Outcome = h.parseOutcome(r.URL.Query().Get("done"))
		h.render(w, http.StatusOK, v)
	}
}

func (h *Handler) newPageView(r *http.Request, name, title string) *pageView {
	pos := h.cfg.Node.Position()
	leader, _ := h.cfg.Node.Leader()
	caller := auth.FromContext(r.Context())
	health := h.health.get(r.Context())
	v := &pageView{
		viewer: viewer{caller, (caller != nil && caller.HasBrowserSession()) || r.Header.Get(auth.UIHeader) != ""},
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
		pages = restrictedTemplates
	}
	if err := pages[v.Page]().ExecuteTemplate(&buf, "layout.html", v); err != nil {
		h.cfg.Logger.Error("failed to render page", "page", v.Page, "err", err)
		http.Error(w, "internal error: see the master's log", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write(buf.Bytes()) // fails only if the browser has disconnected
}

// showError responds with an error page.
func (h *Handler) showError(w http.ResponseWriter, r *http.Request, status int, detail string) {
	v := h.newPageView(r, "error", http.StatusText(status))
	v.Refused = detail
	h.render(w, status, v)
}

// sharedTemplates are the template files that every page includes.
var sharedTemplates = []string{"layout", "parts", "names", "lists", "trouble", "matching", "form", "errors"}

// pageTemplates returns, for each page, a function that returns its template together with the
// layout. The files in overrides replace shared definitions. A page is parsed on first use, because
// parsing all pages at startup would take longer than most commands of this binary.
func pageTemplates(overrides ...string) map[string]func() *template.Template {
	out := make(map[string]func() *template.Template)
	names, err := fs.Glob(embeddedFiles, "pages/*.html")
	if err != nil {
		panic(err) // the files are embedded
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

// assetFiles serves the static files. version is a hash of their contents and part of their URLs,
// so that browsers can cache them indefinitely.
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
