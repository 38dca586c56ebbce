package backup_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	. "github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/test/bubble"
)

func newKeyFile(t *testing.T) string {
	file := filepath.Join(t.TempDir(), "key")
	must(t, CreateKey(file))
	return file
}

func withKey(t *testing.T, r *Repository, file string) *Repository {
	key, err := ReadKey(file)
	must(t, err)
	return NewRepository(r.Bucket(), key)
}

// TestDamage damages each object of a backup in each way.
func TestDamage(t *testing.T) { bubble.Run(t, testDamage) }

func testDamage(t *testing.T) {
	s, other := start(t, 1), start(t, 1)
	s.queues("a", "b")
	s.publish("", "a", numbered(0, 5, 100)...)
	s.publish("", "b", numbered(5, 10, 100)...)
	for _, r := range []*Repository{newRepo(t), withKey(t, newRepo(t), newKeyFile(t))} {
		m := s.backUp(r)
		names := objects(t, r)
		for i, name := range names {
			path := filepath.Join(r.String(), name)
			intact, err := os.ReadFile(path)
			foreign, _ := os.ReadFile(filepath.Join(r.String(), names[(i+1)%len(names)]))
			flipped := bytes.Clone(intact)
			flipped[len(flipped)*3/4] ^= 1
			must(t, err)
			ways := map[string][]byte{"a bit": flipped, "short": intact[:len(intact)-1], "empty": {}, "other": foreign}
			if BlockName.MatchString(name) {
				ways["missing"] = nil
			}
			for way, data := range ways {
				must(t, os.Remove(path))
				if data != nil {
					must(t, os.WriteFile(path, data, 0o600))
				}
				found, err := r.Check(t.Context(), Options{})
				if err != nil || len(found.Damaged) != 1 || found.Damaged[0].File != name {
					t.Fatalf("%s, %s: the check finds %+v, %v", name, way, found, err)
				}
				_, err = r.Load(t.Context(), m.ID)
				if err == nil {
					_, err = r.Restore(t.Context(), other.api, m, RestoreOptions{})
				}
				if !errors.Is(err, ErrDamaged) || other.has("queues", "/", "a") || other.has("queues", "/", "b") {
					t.Fatalf("%s, %s: the restore ends with %v, or has changed the broker", name, way, err)
				}
				must(t, os.WriteFile(path, intact, 0o600))
			}
		}
		must(t, os.Remove(filepath.Join(r.String(), m.Logs[0].Blocks[0].Name)))
		_, err := r.Restore(t.Context(), other.api, s.backUp(r), RestoreOptions{DryRun: true})
		must(t, err) // the later backup does not share the missing block
		done := other.restore(r, m, RestoreOptions{VHost: "/", ToVHost: m.ID, SkipDamaged: true})
		if done.Queues != 1 || other.has("queues", m.ID, "a") || !other.has("queues", m.ID, "b") {
			t.Errorf("--skip-damaged restores %+v", done)
		}
	}
}

func TestKeys(t *testing.T) { bubble.Run(t, testKeys) }

func testKeys(t *testing.T) {
	s, plain := start(t, 1), newRepo(t)
	s.queues("secret-queue")
	s.publish("", "secret-queue", numbered(0, 5, 0)...)
	oldFile, newFile := newKeyFile(t), newKeyFile(t)
	s.backUp(withKey(t, plain, oldFile))
	before := objects(t, plain)
	for _, name := range before {
		if data, _ := os.ReadFile(filepath.Join(plain.String(), name)); !bytes.HasPrefix(data, []byte(AgeMagic)) {
			t.Errorf("%s is not encrypted", name)
		}
	}
	for _, wrong := range []*Repository{plain, withKey(t, plain, newFile)} {
		_, creating := wrong.Create(t.Context(), s.api, patient)
		_, checking := wrong.Check(t.Context(), Options{})
		_, forgetting := wrong.Forget(t.Context(), ForgetOptions{KeepLast: 1})
		if !errors.Is(creating, ErrKey) || !errors.Is(checking, ErrKey) || !errors.Is(forgetting, ErrKey) {
			t.Errorf("with a wrong key: %v; %v; %v", creating, checking, forgetting)
		}
	}
	if after := objects(t, plain); !slices.Equal(after, before) {
		t.Fatalf("a wrong key has left %v", after)
	}

	oldKey, _ := os.ReadFile(oldFile)
	newKey, _ := os.ReadFile(newFile)
	must(t, os.WriteFile(oldFile, append(newKey, oldKey...), 0o600))
	both := withKey(t, plain, oldFile)
	s.backUp(both)
	_, err := both.Forget(t.Context(), ForgetOptions{KeepLast: 1})
	must(t, err)
	mustBeIntact(t, withKey(t, plain, newFile), 1)
}

func TestForeignManifests(t *testing.T) {
	id := NewID(time.Now())
	block := func(members string) string {
		return fmt.Sprintf(`{"format": 1, "id": %q, "logs": [{"blocks": [{%s}]}]}`, id, members)
	}
	for text, want := range map[string]error{
		`{"format": 2, "logs": "another type"}`: ErrNewerFormat,
		`{"format": 1, "id": "another"}`:        ErrDamaged,
		`[]`:                                    ErrDamaged,
		block(`"name": "../../etc/passwd", "live": [[1, 1]]`):         ErrDamaged,
		block(`"name": "blocks/` + id + `/1", "live": [[2, 1]]`):      ErrDamaged,
		block(`"name": "blocks/` + id + `/1", "live": [[1, 1]]`):      nil,
		strings.Replace(block(""), `[{"blocks": [{}]}]`, "[null]", 1): ErrDamaged,
	} {
		r := newRepo(t)
		_, err := Put(r, t.Context(), ManifestFolder+"/"+id, []byte(text))
		must(t, err)
		if _, err := r.Load(t.Context(), id); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", text, err, want)
		}
		if _, err := r.Forget(t.Context(), ForgetOptions{KeepLast: 1}); !errors.Is(err, want) {
			t.Errorf("%s: forgetting ends with %v, want %v", text, err, want)
		}
	}
}

func TestForgetLeftovers(t *testing.T) {
	r := newRepo(t)
	killed, slow, old := NewID(time.Now()), NewID(time.Now()), time.Now().Add(-2*AbandonedAfter)
	var want []string
	for name, is := range map[string]struct{ old, stays bool }{
		"running/" + killed:            {old: true},
		"blocks/" + killed + "/1":      {old: true},
		"blocks/" + killed + "/2.tmp":  {old: true},
		"manifests/" + killed + ".tmp": {old: true},
		"running/" + slow:              {old: true, stays: true},
		"blocks/" + slow + "/1":        {old: true, stays: true},
		"blocks/" + slow + "/2":        {stays: true},
		"blocks/of-the-user":           {old: true, stays: true},
	} {
		must(t, r.Bucket().Put(t.Context(), name, nil))
		if is.old {
			must(t, os.Chtimes(filepath.Join(r.String(), name), old, old))
		}
		if is.stays {
			want = append(want, name)
		}
	}
	_, err := r.Forget(t.Context(), ForgetOptions{KeepLast: 1})
	slices.Sort(want)
	if err != nil || !slices.Equal(objects(t, r), want) {
		t.Errorf("%v are left, want %v; error %v", objects(t, r), want, err)
	}
}
