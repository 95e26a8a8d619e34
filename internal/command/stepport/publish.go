package stepport

import (
	"encoding/json"
	"fmt"
	"net"
)

// Value is a value that a program publishes.
type Value struct {
	Name    string          `json:"name"`
	JSON    json.RawMessage `json:"json"`
	StepKey string          `json:"step_key,omitempty"` // of the step that the program is a part of
}

// Publish has the worker at a socket publish a value.
func Publish(socket string, v Value) error {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return fmt.Errorf("reach the worker: %w", err)
	}
	defer conn.Close()
	c := &Call{conn: conn, decoder: json.NewDecoder(conn)}
	_, err = c.roundTrip(Ask{Publish: &v})
	return err
}
