package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"html/template"
	"log"
	"net/http"
	"net/url"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/task"
)

// page is the shop's only page. Every form has a request id, so a form that is sent twice gets the
// same answer.
var page = template.Must(template.New("").Parse(`<!doctype html>
<title>Shop</title>
<main>
{{with .Message}}<p id="message">{{.}}</p>{{end}}
<p id="items">{{len .Items}} in your cart: {{range .Items}}{{.}} {{end}}</p>
{{if .Status}}
	<p>Your order is <b id="status">{{.Status}}</b>. <a href="/">Shop again</a></p>
	<script>
		const updates = new EventSource("status");
		updates.onmessage = (e) => (document.getElementById("status").textContent = e.data);
		updates.addEventListener("end", () => updates.close());
	</script>
{{else}}
	{{range .Catalogue}}
	<form method="post" action="add">
		<input type="hidden" name="request" value="{{$.RequestID}}-{{.}}"><button name="item" value="{{.}}">Add {{.}}</button>
	</form>
	{{end}}
	<form method="post" action="checkout"><input type="hidden" name="request" value="{{.RequestID}}"><button>Check out</button></form>
{{end}}
</main>`))

// pages serves the shop. A cart's secret name is part of its URL, and is the unique key of its
// task.
type pages struct{ c *client.Client }

func (p pages) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, "/carts/"+rand.Text()+"/", http.StatusSeeOther)
	})
	mux.HandleFunc("GET /carts/{cart}/{$}", p.show)
	mux.HandleFunc("GET /carts/{cart}/status", p.streamStatus)
	mux.HandleFunc("POST /carts/{cart}/add", p.formHandler(func(ctx context.Context, to client.Signal, item string) (string, error) {
		n, err := Add.Ask(ctx, p.c, to, item)
		return fmt.Sprintf("Added %s as item %d.", item, n), err
	}))
	mux.HandleFunc("POST /carts/{cart}/checkout", p.formHandler(func(ctx context.Context, to client.Signal, _ string) (string, error) {
		receipt, err := Checkout.Ask(ctx, p.c, to, struct{}{})
		return "Thank you: " + receipt, err
	}))
	return mux
}

func cartTarget(r *http.Request) task.Target {
	return task.Target{UniqueKey: "cart-" + r.PathValue("cart")}
}

// show renders a cart's page. It needs no worker, because it reads the values that the cart has
// published.
func (p pages) show(w http.ResponseWriter, r *http.Request) {
	items, itemsErr := Items.Get(r.Context(), p.c, cartTarget(r))
	status, statusErr := Status.Get(r.Context(), p.c, cartTarget(r))
	if err := errors.Join(ignoreAbsent(itemsErr), ignoreAbsent(statusErr)); err != nil {
		serveError(w, err)
		return
	}
	err := page.Execute(w, map[string]any{
		"Message": r.FormValue("message"), "Items": items, "Status": status, "Catalogue": catalogue, "RequestID": rand.Text(),
	})
	if err != nil {
		log.Print(err)
	}
}

// formHandler returns the handler of a form, which sends a request to the cart. The request starts
// the cart's task if there is none.
func (p pages) formHandler(send func(ctx context.Context, to client.Signal, item string) (string, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
		defer cancel()
		start, err := Cart.Task(struct{}{})
		if err != nil {
			serveError(w, err)
			return
		}
		message, err := send(ctx, client.Signal{UniqueKey: cartTarget(r).UniqueKey, RequestID: r.FormValue("request"), Start: &start}, r.FormValue("item"))
		if rejected, ok := errors.AsType[*client.Error](err); ok && errors.Is(err, client.ErrRejected) {
			message = "Sorry, " + rejected.Metadata["error"] + "."
		} else if err != nil {
			serveError(w, err)
			return
		}
		http.Redirect(w, r, "./?message="+url.QueryEscape(message), http.StatusSeeOther)
	}
}

// streamStatus sends each status as a server-sent event.
func (p pages) streamStatus(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/event-stream")
	for status, err := range Status.Watch(r.Context(), p.c, cartTarget(r)) {
		if err != nil {
			return // the browser reconnects
		}
		fmt.Fprintf(w, "data: %s\n\n", status)
		if http.NewResponseController(w).Flush() != nil {
			return
		}
	}
	fmt.Fprint(w, "event: end\ndata:\n\n")
}

// ignoreAbsent returns nil if err only means that the cart has not started, or has not published
// the value yet.
func ignoreAbsent(err error) error {
	clientErr, ok := errors.AsType[*client.Error](err)
	if errors.Is(err, client.ErrNoValue) || (ok && clientErr.Reason == reason.TaskNotFound) {
		return nil
	}
	return err
}

func serveError(w http.ResponseWriter, err error) {
	log.Print(err)
	http.Error(w, "The shop is busy. Reload this page to try again.", http.StatusServiceUnavailable)
}
