package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/task"
	"github.com/taskraft/taskraft/worker"
)

func main() {
	var s settings
	masters := flag.String("masters", "127.0.0.1:7400,127.0.0.1:7410,127.0.0.1:7420", "the masters' gRPC addresses")
	flag.IntVar(&s.shops, "shops", 1000, "how many shops there are")
	flag.IntVar(&s.lists, "lists", 3, "how many lists each of them uploads")
	flag.IntVar(&s.flood, "flood", 5000, "how many the first one uploads before them")
	flag.IntVar(&s.workers, "workers", 3, "workers in this process")
	flag.BoolVar(&s.share, "share", true, "let the shops take turns")
	flag.DurationVar(&s.slow, "slow", 5*time.Millisecond, "how long a list takes at least")
	flag.Parse()
	if err := run(context.Background(), strings.Split(*masters, ","), s); err != nil {
		fmt.Fprintln(os.Stderr, "import:", err)
		os.Exit(1)
	}
}

// settings holds all flags except -masters.
type settings struct {
	shops, lists, flood, workers int
	share                        bool
	slow                         time.Duration
}

// run uploads the lists, starts the workers and waits until everything is imported.
func run(ctx context.Context, masters []string, s settings) error {
	token := os.Getenv("TASKRAFT_TOKEN")
	c, err := client.New(client.Config{Masters: masters, Token: token})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := configureQueue(ctx, c, s.share); err != nil {
		return err
	}
	flood, err := upload(ctx, c, 0, 1, s.flood)
	if err != nil {
		return err
	}
	others, err := upload(ctx, c, 1, s.shops, s.lists)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	workerErrs := make(chan error, s.workers)
	for i := range s.workers {
		go func() {
			workerErrs <- worker.Run(ctx, worker.Config{
				Masters: masters, Token: token, ID: fmt.Sprintf("import-%d-%d", os.Getpid(), i), Slots: 8,
				Queues:   []worker.Queue{{Name: queue}},
				Handlers: task.Handlers(task.Handle(ImportList, importer{s.slow}.importList)),
			})
		}()
	}
	err = report(ctx, c, flood, others)
	stop()
	for range s.workers {
		if workerErr := <-workerErrs; !errors.Is(workerErr, context.Canceled) {
			err = errors.Join(err, workerErr)
		}
	}
	return err
}

// report prints how long the other shops waited for their lists, and then how long the shop that
// flooded the queue waited.
func report(ctx context.Context, c *client.Client, flood, others client.BatchReceipt) error {
	startTime := time.Now()
	othersBatch, err := c.WaitBatch(ctx, others.ID)
	if err != nil {
		return err
	}
	floodBatch, err := c.Batch(ctx, flood.ID)
	if err != nil {
		return err
	}
	fmt.Printf("%d of %d lists of the other shops imported after %v, and %d of %s\n",
		othersBatch.GetSucceeded(), othersBatch.GetTotal(), time.Since(startTime).Round(time.Millisecond), floodBatch.GetSucceeded(), shopName(0))
	if floodBatch, err = c.WaitBatch(ctx, flood.ID); err != nil {
		return err
	}
	fmt.Printf("%d of %d lists of %s imported after %v\n", floodBatch.GetSucceeded(), floodBatch.GetTotal(), shopName(0), time.Since(startTime).Round(time.Millisecond))
	if failed := othersBatch.GetDead() + floodBatch.GetDead(); failed > 0 {
		return fmt.Errorf("%d lists could not be imported: see taskraft dead groups", failed)
	}
	return nil
}
