package socket

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestListenAndDial checks that the socket works in directories with paths of any length, after a killed node, and only
// for its owner.
func TestListenAndDial(t *testing.T) {
	for name, dir := range map[string]string{
		"short": t.TempDir(),
		"long":  filepath.Join(t.TempDir(), strings.Repeat("long/", 40)),
	} {
		t.Run(name, func(t *testing.T) {
			if err := os.MkdirAll(dir, 0o700); err != nil {
				t.Fatal(err)
			}
			// A file that a killed node has left behind.
			if err := os.WriteFile(filepath.Join(dir, fileName), nil, 0o644); err != nil {
				t.Fatal(err)
			}
			l, err := Listen(dir)
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			st, err := os.Stat(filepath.Join(dir, fileName))
			if err != nil || st.Mode().Perm() != 0o600 {
				t.Fatalf("the socket is %v, %v", st, err)
			}
			go func() { // ends with the connection
				if c, err := l.Accept(); err == nil {
					io.WriteString(c, "hello")
					c.Close()
				}
			}()
			c, err := Dial(t.Context(), dir)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if got, err := io.ReadAll(c); err != nil || string(got) != "hello" {
				t.Errorf("heard %q, %v", got, err)
			}
			l.Close()
			if _, err := os.Stat(filepath.Join(dir, fileName)); !os.IsNotExist(err) {
				t.Errorf("the socket is still there: %v", err)
			}
		})
	}
}
