package stepport

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
)

// CopyInputs asks the worker at a socket for the task's inputs, and writes a line of JSON for each.
func CopyInputs(out io.Writer, socket string) error {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return fmt.Errorf("reach the worker: %w", err)
	}
	defer conn.Close()
	c := &Call{conn: conn, decoder: json.NewDecoder(conn)}
	answer, err := c.roundTrip(Ask{Inputs: true})
	for ; err == nil && !answer.Done; answer, err = c.receive() {
		if _, err := fmt.Fprintf(out, "%s\n", answer.Input); err != nil {
			return err
		}
	}
	return err
}
