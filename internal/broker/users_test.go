package broker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/cluster/versions"
)

func TestAccessKeyNeedsItsVersionAndVHost(t *testing.T) {
	b := New(Options{})
	defer b.Stop()
	b.AddVHost("/")
	must(t, b.Users().PutUser(auth.User{Name: "u"}))
	ways := map[string]func(vhost string) error{
		"change": func(vhost string) error {
			_, _, err := b.Users().AddAccessKey("u", vhost, "", "")
			return err
		},
		"import or restore": func(vhost string) error {
			_, err := b.Draft("", func(d *Draft) error {
				return d.Put(auth.AccessKey{ID: "id", User: "u", VHost: vhost})
			})
			return err
		},
	}
	expect := func(version int, vhost, want string) {
		b.gate.Set(&versions.State{Finalized: version, Active: version})
		for name, add := range ways {
			if err := add(vhost); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%s at version %d in vhost %s: %v, want %s", name, version, vhost, err, want)
			}
		}
	}
	expect(12, "/", "an access key needs cluster version 13")
	expect(13, "none", "vhost 'none' does not exist")
	expect(13, "/", "<nil>")
}
