package baseline

import (
	"errors"
	"io"
	"net/http"
	"regexp"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"cni-migrate/node-program/internal/errs"
	"cni-migrate/node-program/internal/requests"
)

var usedMetrics = regexp.MustCompile(`(?m)^kubeproxy_sync_proxy_rules_(duration_seconds_bucket|last_timestamp_seconds|endpoint_changes_pending)[{ ].*\n`)

// page reads a page of kube-proxy, or "" if nothing answers. That runs inside K3s, and answers on the loopback by default.
// Another program may have that port.
func page(path string) (string, error) {
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{}, CheckRedirect: func(*http.Request, []*http.Request) error {
		return http.ErrUseLastResponse
	}}
	response, err := client.Get("http://127.0.0.1:10249" + path)
	var text []byte
	if err == nil {
		defer response.Body.Close()
		text, err = io.ReadAll(io.LimitReader(response.Body, 64<<20))
	}
	return string(text), errs.Tolerate(errs.Wrap(errs.Ignore(err, unix.ECONNREFUSED), "asking kube-proxy for %s", path))
}

// ReadKubeProxy reads kube-proxy's mode and metrics. It leaves out the other metrics of K3s, which are megabytes.
func (Node) ReadKubeProxy(requests.Nothing) (requests.ReadKubeProxyAnswer, error) {
	atMs := nowMs()
	metrics, metricsErr := page("/metrics")
	mode, modeErr := page("/proxyMode")
	return requests.ReadKubeProxyAnswer{
		AtMs:    atMs,
		Metrics: strings.Join(usedMetrics.FindAllString(metrics, 1000), ""),
		Mode:    regexp.MustCompile(`^[a-z]{1,20}`).FindString(mode),
	}, errors.Join(metricsErr, modeErr)
}
