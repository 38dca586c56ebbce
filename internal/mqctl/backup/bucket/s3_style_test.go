package bucket

import (
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestAddressingStyles(t *testing.T) {
	const path, virtual = "store.test/safe/", "safe.store.test/"
	for _, tt := range []struct{ accepted, setting, wantErr string }{
		{path, "", ""}, {virtual, "", ""}, {virtual, "virtual", ""},
		{virtual, "path", "not at store.test"}, {"none", "", "not at store.test"}, {path, "dns", "none of auto"},
	} {
		store := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			io.Copy(io.Discard, r.Body)
			if !strings.HasPrefix(r.Host+r.URL.Path, tt.accepted) {
				w.WriteHeader(http.StatusForbidden)
				io.WriteString(w, "<Error><Code>WrongStyle</Code><Message>not at "+r.Host+"</Message></Error>")
			} else if r.URL.Query().Has("location") {
				io.WriteString(w, "<LocationConstraint>north</LocationConstraint>")
			} else if r.Method == http.MethodGet {
				io.WriteString(w, "<ListBucketResult></ListBucketResult>")
			}
		}))
		defer store.Close()
		for name, value := range map[string]string{
			"AWS_ENDPOINT_URL_S3": "http://store.test", "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret",
			"AWS_S3_ADDRESSING_STYLE": tt.setting, "NO_PROXY": "*",
		} {
			t.Setenv(name, value)
		}
		b, err := openS3("safe/warren", func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, store.Listener.Addr().String())
		})
		if err == nil {
			_, err = b.List(t.Context(), "blocks")
			err = cmp.Or(err, b.Put(t.Context(), "blocks/1", []byte("data")))
		}
		if (err == nil) != (tt.wantErr == "") || err != nil && !strings.Contains(err.Error(), tt.wantErr) {
			t.Errorf("%+v: the error is %v", tt, err)
		}
	}
}
