package cluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/warrenmq/warren/internal/config"
)

// A Pod is one of the pods that belong to a Kubernetes service.
type Pod struct {
	Name string // "" if unknown
	IP   string
}

// Kubernetes is a client for the API server, which lists the pods of a service. The files are read for each request,
// because Kubernetes renews them.
type Kubernetes struct {
	URL       string // https://host:port
	Service   string
	Token     string // path of a file
	Namespace string // path of a file
	CA        string // path of a file
	Cert, Key string // paths of files; "": no client certificate
	Insecure  bool   // do not verify the server's certificate
}

const (
	podsTimeout = 10 * time.Second
	maxPods     = 8 << 20 // maximum size of a response, in bytes
)

// Pods returns the pods of the service, sorted by name. It includes pods that are not ready, because none is ready
// before it belongs to a cluster.
func (k *Kubernetes) Pods(ctx context.Context) ([]Pod, error) {
	ctx, stop := context.WithTimeout(ctx, podsTimeout)
	defer stop()
	r, err := k.request(ctx)
	if err != nil {
		return nil, err
	}
	secured, err := k.tls()
	if err != nil {
		return nil, err
	}
	// Do not use a proxy: those in the environment are for addresses outside the Kubernetes cluster.
	web := &http.Transport{TLSClientConfig: secured, DisableKeepAlives: true}
	res, err := web.RoundTrip(r)
	if err != nil {
		return nil, fmt.Errorf("ask Kubernetes at %s: %w", k.URL, cause(err))
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, maxPods))
	if err != nil {
		return nil, fmt.Errorf("ask Kubernetes at %s: %w", k.URL, cause(err))
	}
	if res.StatusCode != http.StatusOK {
		return nil, refusedBy(r.URL, res, body)
	}
	return parsePods(body)
}

func (k *Kubernetes) request(ctx context.Context) (*http.Request, error) {
	token, err := os.ReadFile(k.Token)
	if err != nil {
		return nil, fmt.Errorf("read the service account's token (automountServiceAccountToken): %w", err)
	}
	namespace, err := os.ReadFile(k.Namespace)
	if err != nil {
		return nil, fmt.Errorf("read the pod's namespace: %w", err)
	}
	where := k.URL + "/api/v1/namespaces/" + url.PathEscape(strings.TrimSpace(string(namespace))) +
		"/endpoints/" + url.PathEscape(k.Service)
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, where, nil)
	if err != nil {
		return nil, err
	}
	r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	r.Header.Set("Accept", "application/json")
	return r, nil
}

func (k *Kubernetes) tls() (*tls.Config, error) {
	if strings.HasPrefix(k.URL, "http:") {
		return nil, nil
	}
	t := config.ClientTLS{CertFile: k.Cert, KeyFile: cmp.Or(k.Key, k.Cert), SkipVerify: k.Insecure}
	if !k.Insecure {
		t.CAFile = k.CA
	}
	c, err := t.Open()
	if err != nil {
		return nil, fmt.Errorf("TLS towards Kubernetes: %w", err)
	}
	return c, nil
}

// refusedBy returns an error for an unsuccessful response.
func refusedBy(asked *url.URL, res *http.Response, body []byte) error {
	var status struct {
		Message string `json:"message"`
	}
	json.Unmarshal(body, &status) // ignore errors: the response may come from something in between
	why := cmp.Or(printable([]byte(status.Message)), "it does not say why")
	err := fmt.Errorf("the API server of Kubernetes answers %s to GET %s: %s", res.Status, asked.Path, why)
	if res.StatusCode == http.StatusForbidden {
		err = fmt.Errorf("%w (the pod's service account needs a role that may get endpoints)", err)
	}
	return err
}

func parsePods(body []byte) ([]Pod, error) {
	type address struct {
		IP     string `json:"ip"`
		Target struct {
			Name string `json:"name"`
		} `json:"targetRef"`
	}
	var endpoints struct {
		Subsets []struct {
			Ready    []address `json:"addresses"`
			NotReady []address `json:"notReadyAddresses"`
		} `json:"subsets"`
	}
	if err := json.Unmarshal(body, &endpoints); err != nil {
		return nil, fmt.Errorf("read the answer of Kubernetes: %w", err)
	}
	var pods []Pod
	for _, s := range endpoints.Subsets {
		for _, a := range slices.Concat(s.Ready, s.NotReady) {
			if net.ParseIP(a.IP) == nil {
				return nil, errors.New("read the answer of Kubernetes: a pod has no address")
			}
			pods = append(pods, Pod{a.Target.Name, a.IP})
		}
	}
	slices.SortFunc(pods, func(a, b Pod) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.IP, b.IP))
	})
	return slices.Compact(pods), nil
}

// Founder returns the one pod that may form a cluster. In a StatefulSet that is the pod with the number first, which is
// unique. A pod without a number must be the only pod. All pods get the same result, even while the list is still
// growing.
func Founder(pods []Pod, first int) (Pod, bool) {
	var may []Pod
	numbered := false
	for _, p := range pods {
		n, ok := p.number()
		numbered = numbered || ok
		if ok && n == first {
			may = append(may, p)
		}
	}
	if !numbered {
		may = pods
	}
	if len(may) != 1 {
		return Pod{}, false
	}
	return may[0], true
}

// number returns the pod's number in its StatefulSet.
func (p Pod) number() (int, bool) {
	at := strings.LastIndexByte(p.Name, '-')
	// The random suffix of a Deployment's pod, five characters, may consist of digits.
	if at < 0 || len(p.Name)-at > len("-9999") {
		return 0, false
	}
	n, err := strconv.ParseUint(p.Name[at+1:], 10, 16)
	return int(n), err == nil
}
