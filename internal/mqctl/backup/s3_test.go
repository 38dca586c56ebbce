package backup_test

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	. "github.com/warrenmq/warren/internal/mqctl/backup"
	"github.com/warrenmq/warren/internal/test/freeport"
	"github.com/warrenmq/warren/internal/test/long"
	"github.com/warrenmq/warren/internal/test/wait"
)

// startSeaweedFS starts an object store with the bucket "backups", and returns its address.
func startSeaweedFS(t *testing.T) string {
	long.SkipIfShort(t)
	programs, _ := filepath.Glob("../../../.cache/seaweedfs-*/bin/weed")
	if len(programs) == 0 {
		t.Skip("needs SeaweedFS: make fetch")
	}
	dir, address := t.TempDir(), freeport.Addr()
	must(t, os.WriteFile(dir+"/s3.json", []byte(`{"identities": [{"name": "test", "actions": ["Admin"],
		"credentials": [{"accessKey": "access", "secretKey": "secret"}]}]}`), 0o600))
	port := func(address string) string {
		_, port, _ := net.SplitHostPort(address)
		return port
	}
	args := []string{"server", "-dir=" + dir, "-ip=127.0.0.1", "-s3", "-s3.config=" + dir + "/s3.json",
		"-s3.port=" + port(address), "-s3.port.iceberg=0", "-master.peers=none", "-master.volumeSizeLimitMB=256",
		"-volume.minFreeSpace=0", "-filer.localSocket=" + dir + "/filer", "-s3.localSocket=" + dir + "/s3"}
	for _, name := range []string{"master.port", "volume.port", "filer.port"} {
		args = append(args, "-"+name+"="+port(freeport.Addr()), "-"+name+".grpc="+port(freeport.Addr()))
	}
	var log bytes.Buffer
	cmd := exec.Command(programs[0], append(args, "-s3.port.grpc="+port(freeport.Addr()))...)
	cmd.Env = append(os.Environ(), "TMPDIR="+dir) // where SeaweedFS leaves its log files
	cmd.Stdout, cmd.Stderr = &log, &log
	must(t, cmd.Start())
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		if t.Failed() {
			t.Logf("the log of SeaweedFS ends with:\n%s", log.Bytes()[max(log.Len()-3000, 0):])
		}
	})
	login := credentials.NewStaticV4("access", "secret", "")
	admin, err := minio.New(address, &minio.Options{Creds: login, MaxRetries: 1})
	must(t, err)
	wait.UntilNil(t, "SeaweedFS stores objects", func() error {
		admin.MakeBucket(t.Context(), "backups", minio.MakeBucketOptions{}) // it may exist from the last attempt
		_, err := admin.PutObject(t.Context(), "backups", "other", bytes.NewReader(make([]byte, 1<<16)), 1<<16,
			minio.PutObjectOptions{})
		return err
	})
	return address
}

// A breakingProxy passes connections on, and breaks the next few that have carried a megabyte in one direction.
type breakingProxy struct {
	net.Listener
	breaks atomic.Int32 // that are still to come
	outage atomic.Bool  // after the next break, all connections are refused
}

func startBreakingProxy(t *testing.T, to string) *breakingProxy {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { l.Close() })
	p := &breakingProxy{Listener: l}
	go func() { // ends with the listener
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", to)
			if err != nil {
				client.Close()
				continue
			}
			go p.pass(client, server) // both end when the store is killed, or earlier
			go p.pass(server, client)
		}
	}()
	return p
}

func (p *breakingProxy) pass(from, to net.Conn) {
	defer from.Close()
	defer to.Close()
	for {
		if _, err := io.CopyN(to, from, 1<<20); err != nil {
			return
		}
		if p.breaks.Add(-1) >= 0 {
			if p.outage.Load() {
				p.Close()
			}
			return
		}
	}
}

func TestObjectStore(t *testing.T) {
	address := startSeaweedFS(t)
	defer func(unit time.Duration) { minio.DefaultRetryUnit = unit }(minio.DefaultRetryUnit)
	minio.DefaultRetryUnit = time.Millisecond
	proxy := startBreakingProxy(t, address)
	open := func(address, secret, location string) *Repository {
		t.Setenv("AWS_ENDPOINT_URL_S3", "http://"+address)
		t.Setenv("AWS_ACCESS_KEY_ID", "access")
		t.Setenv("AWS_SECRET_ACCESS_KEY", secret)
		r, err := Open(location, nil)
		must(t, err)
		return r
	}
	s := start(t, 1)
	s.queues("q")
	s.publish("", "q", numbered(0, 100, 100_000)...)
	for _, wrong := range [][2]string{{"wrong", "s3://backups/site"}, {"secret", "s3://missing/site"}} {
		if _, err := open(address, wrong[0], wrong[1]).Create(t.Context(), s.api, patient); err == nil {
			t.Errorf("a backup succeeds with %v", wrong)
		}
	}

	r := open(proxy.Addr().String(), "secret", "s3://backups/site")
	direct := open(address, "secret", "s3://backups/site/")
	proxy.breaks.Store(2)
	m := s.backUp(r)
	broken := proxy.breaks.Swap(2) <= 0
	s.restore(r, m, as("q", "old"))
	if !broken || proxy.breaks.Load() > 0 {
		t.Error("the proxy has broken too few connections")
	}
	s.expect("old", span(0, 100))

	s.publish("", "q", numbered(100, 150, 100_000)...)
	proxy.outage.Store(true)
	proxy.breaks.Store(1 << 20)
	if _, err := r.Create(t.Context(), s.api, patient); err == nil || errors.Is(err, ErrDamaged) {
		t.Errorf("in an outage the backup ends with %v", err)
	}
	mustBeIntact(t, direct, 1)

	m = s.backUp(direct)
	_, err := direct.Forget(t.Context(), ForgetOptions{KeepLast: 1})
	must(t, err)
	mustBeIntact(t, direct, 1)
	must(t, direct.Bucket().Delete(t.Context(), m.Logs[0].Blocks[0].Name))
	if found, err := direct.Check(t.Context(), Options{}); err != nil || len(found.Damaged) != 1 {
		t.Errorf("without a block the check finds %+v, %v", found, err)
	}
	mustBeIntact(t, open(address, "secret", "s3://backups/si"), 0)
}
