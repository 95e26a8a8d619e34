package main

import (
	"context"
	"flag"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

func main() {
	masters := flag.String("masters", "127.0.0.1:7400", "the masters' gRPC addresses")
	listen := flag.String("listen", "127.0.0.1:8080", "the address of the pages")
	work := flag.Bool("work", false, "run the carts instead of serving the pages")
	id := flag.String("id", "", "the worker's id (default: a random one)")
	flag.Parse()
	addrs := strings.Split(*masters, ",")
	token := os.Getenv("TASKRAFT_TOKEN")
	if *work {
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		handlers := task.Handlers(task.Workflow(Cart, runCart))
		if err := worker.Run(ctx, worker.Config{Masters: addrs, Token: token, ID: *id, Queues: []worker.Queue{{Name: "shop"}}, Handlers: handlers}); err != nil {
			log.Fatal(err)
		}
		return
	}
	c, err := client.New(client.Config{Masters: addrs, Token: token})
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(http.ListenAndServe(*listen, pages{c}.handler()))
}
