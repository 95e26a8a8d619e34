package stepport

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
)

// CopyInputs requests the task's inputs from the worker at socket, and writes each to out as a line
// of JSON.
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
