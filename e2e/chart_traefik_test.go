package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/lab/ingress"
)

// publicGateway creates what a platform team provides: a certificate for the public host, an
// IngressClass and a Gateway.
const publicGateway = `
openssl req -x509 -newkey rsa:2048 -nodes -keyout public.key -out public.pem -subj /CN=tasks.example -addext subjectAltName=DNS:tasks.example
kubectl create namespace gateways
for namespace in tasks gateways; do kubectl -n $namespace create secret tls tasks-example-tls --cert public.pem --key public.key; done
kubectl apply -f - <<END
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: {name: traefik}
spec: {controller: traefik.io/ingress-controller}
---
apiVersion: gateway.networking.k8s.io/v1
kind: GatewayClass
metadata: {name: traefik}
spec: {controllerName: traefik.io/gateway-controller}
---
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: public, namespace: gateways}
spec:
  gatewayClassName: traefik
  listeners:
    - {name: https, port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: tasks-example-tls}]}, allowedRoutes: {namespaces: {from: All}}}
END
`

// masterEndpoints publishes the pods' addresses, as Kubernetes does for ready pods. They stay listed
// when a master is killed, as they do until its probe fails.
const masterEndpoints = `
kubectl apply -f - <<END
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: taskraft, labels: {kubernetes.io/service-name: taskraft}}
addressType: IPv4
ports: [{name: grpc, port: 7400}, {name: http, port: 7402}]
endpoints:
  - {addresses: [10.0.0.11], conditions: {ready: true}}
  - {addresses: [10.0.0.12], conditions: {ready: true}}
  - {addresses: [10.0.0.13], conditions: {ready: true}}
END
`

// publicStatus prints the status with which the public host responds.
const publicStatus = "curl -s -o /dev/null -w '%{http_code}' --cacert public.pem --resolve tasks.example:443:" + controlPlaneAddr + " https://tasks.example/readyz"

// TestChartBehindTraefik upgrades the newest released chart with the commands of
// docs/operate/ingress.md. A real Traefik reads the objects from a real API server, and clients use
// real masters through it.
func TestChartBehindTraefik(t *testing.T) {
	for _, tt := range []struct {
		heading   string
		providers []string
		caObject  string // as an argument of kubectl create
	}{
		{"Ingress", []string{"--providers.kubernetesIngress", "--providers.kubernetesCRD"}, "secret generic taskraft-ca"},
		{"Gateway API", []string{"--providers.kubernetesGateway"}, "configmap taskraft-gateway-ca"},
	} {
		t.Run(tt.heading, func(t *testing.T) {
			k := startControlPlane(t)
			k.run("kubectl create -f " + k.tools + "/crds/; kubectl wait --for condition=Established --timeout 3m crd --all")
			k.run(publicGateway + masterEndpoints + `"$0" key new "$TASKRAFT_CLUSTER_KEY_FILE"`)
			k.installReleasedChart()
			k.runManual("docs/operate/ingress.md", tt.heading)
			pods := k.startMasters()
			k.start("traefik/bin/traefik", ingress.TraefikArgs(controlPlaneAddr+":443", tt.providers...)...)
			k.await(publicStatus, "200")

			// With the CA of another cluster, Traefik must refuse to connect to the masters.
			setCA := func(keyFile string) {
				k.run(`"$0" key ca --cluster-key-file ` + keyFile + " > ca.crt; kubectl create " + tt.caObject + " --from-file ca.crt --dry-run=client -o yaml | kubectl replace -f -")
			}
			k.run(`"$0" key new other.key`)
			setCA("other.key")
			k.await(publicStatus, "500")
			setCA("$TASKRAFT_CLUSTER_KEY_FILE")
			k.await(publicStatus, "200")

			k.checkClients(pods)
		})
	}
}

// installReleasedChart installs the chart of the newest release. An upgrade with --reuse-values
// then has none of the values that were added since.
func (k *controlPlane) installReleasedChart() {
	k.run(`repository=$(dirname "$(readlink deploy)")
commit=$(tail -1 "$repository/scripts/releases.txt" | cut -d ' ' -f 1)
mkdir released
git -C "$repository" archive "$commit:deploy/chart/taskraft" | tar -x -C released
helm install taskraft ./released`)
}

// startMasters runs the containers of the installed StatefulSet, each on a machine of its own.
func (k *controlPlane) startMasters() (pods []*machine) {
	master := parseContainer(k.t, k.run("helm get manifest taskraft"), "StatefulSet")
	names := map[string]string{}
	for i := range 3 {
		m := k.network.boot(k.t, fmt.Sprint("taskraft-", i), fmt.Sprint("10.0.0.", 11+i))
		names[m.name+".taskraft-masters.tasks.svc"] = m.addr
		pods = append(pods, m)
	}
	k.network.writeHostsFile(k.t, names)
	for _, m := range pods {
		m.setUpAsPod(k.t)
		m.startContainer(k.t, master)
	}
	for _, m := range pods {
		m.awaitProbes(k.t, master)
	}
	return pods
}

// checkClients uses the dashboard, the HTTP API, the CLI and the Python SDK from a machine that has
// a route only to Traefik. The workers must also run tasks after the leader has been killed.
func (k *controlPlane) checkClients(pods []*machine) {
	t := k.t
	const asAdmin = "export TASKRAFT_CLUSTER_KEY_FILE=/etc/taskraft/cluster.key\n"
	pods[0].run(t, asAdmin+"taskraft token create outside --may admin | grep ^TASKRAFT_TOKEN= > /run/wire/token.env")
	must(t, os.WriteFile(filepath.Join(k.network.sharedDir, "public.pem"), []byte(mustReadFile(t, k.path("public.pem"))), 0o644))
	runInDir(t, ".", os.Environ(), sdkPython(t), "testdata/copy_python.py", filepath.Join(k.network.sharedDir, "python"))
	outside := k.network.boot(t, "outside", "10.0.0.30")
	outside.run(t, `
install /run/wire/taskraft /usr/bin/taskraft
ip route add unreachable 10.0.0.8/29
echo `+controlPlaneAddr+` tasks.example > /etc/hosts
`)
	expect := func(script, want string) {
		t.Helper()
		const settings = `set +x
export $(cat /run/wire/token.env) TASKRAFT_MASTERS=https://tasks.example TASKRAFT_HTTP=https://tasks.example
export TASKRAFT_TRUST_PROXY=tasks.example TASKRAFT_CA_FILE=/run/wire/public.pem CURL_CA_BUNDLE=/run/wire/public.pem
export PYTHONPATH=/run/repository/sdk/python:/run/repository/e2e/testdata PATH=/run/wire/python/bin:$PATH
api() { curl -sS -H "Authorization: Bearer $TASKRAFT_TOKEN" "$@"; }
`
		if out := outside.run(t, settings+script); !strings.Contains(out, want) {
			t.Errorf("%s: want %q in:\n%s", script, want, out)
		}
	}
	expect(`api --fail https://tasks.example/v1/tasks --json '{"queue": "curl", "kind": "none"}'`, `"id"`)
	expect(`until api https://tasks.example/ui/queues | grep 'href=.*curl'; do sleep 0.2; done`, "ui/queues/curl") // a follower may lag
	expect(`api --max-time 3 --http1.1 -i -H 'Connection: Upgrade' -H 'Upgrade: websocket' -H 'Sec-WebSocket-Version: 13' \
		-H 'Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==' https://tasks.example/v1/workers:work || true`, "101 Switching Protocols")
	expect(`
setsid taskraft worker run --allow-command echo > /var/log/taskraft-cli.log 2>&1 < /dev/null &
setsid python3 -B -m taskraft through_gateway > /var/log/taskraft-python.log 2>&1 < /dev/null &
`, "")
	runTasks := func() {
		t.Helper()
		expect("taskraft submit --wait -- echo through the tunnel", "through the tunnel")
		expect("python3 -B -m through_gateway 617", "1234")
	}
	runTasks()
	for _, m := range pods {
		if strings.Contains(m.run(t, "curl -sk https://127.0.0.1:7402/readyz"), `"role":"leader"`) {
			m.run(t, "kill -9 $(cat /var/log/pid)")
			runTasks()
			return
		}
	}
	t.Error("no master is the leader")
}
