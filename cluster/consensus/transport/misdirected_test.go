package transport

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestClientsOfTheAPIAreToldThatThisIsTheRaftPort(t *testing.T) {
	n1 := listen(t, "n1/a", testConfig())
	for _, grpc := range []bool{false, true} {
		tr := &http.Transport{Protocols: new(http.Protocols)}
		defer tr.CloseIdleConnections()
		tr.Protocols.SetHTTP1(!grpc)
		tr.Protocols.SetUnencryptedHTTP2(grpc)
		resp, err := (&http.Client{Transport: tr}).Post("http://"+n1.Addr()+"/v1/tasks", "application/grpc", strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if (grpc && (resp.Header.Get("Grpc-Status") != "12" || resp.Header.Get("Grpc-Message") != wrongPortMessage)) ||
			(!grpc && (resp.StatusCode != http.StatusMisdirectedRequest || string(body) != wrongPortMessage+"\n")) {
			t.Errorf("gRPC %v: status %d, headers %v, body %q", grpc, resp.StatusCode, resp.Header, body)
		}
	}
}
