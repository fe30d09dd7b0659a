package baseline

import (
	"io"
	"net/http"
	"regexp"
	"strings"
	"time"

	"cni-migrate/node-program/internal/orders"
)

var usedMetrics = regexp.MustCompile(`(?m)^kubeproxy_sync_proxy_rules_(duration_seconds_bucket|last_timestamp_seconds|endpoint_changes_pending)[{ ].*\n`)

// kube-proxy runs inside K3s, and answers on the loopback by default. Another program may have that port.
func page(path string) string {
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{}, CheckRedirect: func(*http.Request, []*http.Request) error {
		return http.ErrUseLastResponse
	}}
	response, err := client.Get("http://127.0.0.1:10249" + path)
	if err != nil {
		return ""
	}
	defer func() { _ = response.Body.Close() }()
	text, _ := io.ReadAll(io.LimitReader(response.Body, 64<<20))
	return string(text)
}

// ReadKubeProxy leaves out the other metrics of K3s, which are megabytes.
func (Node) ReadKubeProxy(orders.Nothing) (orders.ReadKubeProxyAnswer, error) {
	return orders.ReadKubeProxyAnswer{
		AtMs:    nowMs(),
		Metrics: strings.Join(usedMetrics.FindAllString(page("/metrics"), 1000), ""),
		Mode:    regexp.MustCompile(`^[a-z]{1,20}`).FindString(page("/proxyMode")),
	}, nil
}
