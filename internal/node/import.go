package node

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"time"

	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/definitions"
)

// importedHash is the global parameter with the hash of the files that the last start imported.
const importedHash = "internal_imported_definitions"

// importDefinitions merges the files that the settings name into the definitions.
func (n *Node) importDefinitions() error {
	from := n.cfg.Definitions
	var names []string
	read := os.ReadFile
	if from.Remote {
		u, err := url.Parse(from.URL)
		if err != nil { // not returned, because it would show a password in the URL
			return errors.New("import definitions: definitions.https.url is not a URL")
		}
		names, read = []string{u.Redacted()}, func(string) ([]byte, error) { return n.fetch(u) }
	} else {
		var err error
		names, err = definitionFiles(from.Path)
		if err != nil {
			return fmt.Errorf("import definitions: %w; correct the path in load_definitions or "+
				"definitions.local.path, or remove the setting", err)
		}
	}
	hash := sha256.New()
	files := make([][]byte, len(names))
	for i, name := range names {
		var err error
		files[i], err = read(name)
		if err != nil {
			return fmt.Errorf("import definitions: %w", err)
		}
		hash.Write(files[i])
	}
	sum := hex.EncodeToString(hash.Sum(nil))
	if last, _ := n.broker.GlobalParameter(importedHash); from.SkipUnchanged && last == sum {
		n.log.Info("definitions import skipped: file unchanged since the last start")
		return nil
	}
	for i, name := range names {
		if len(files[i]) == 0 { // as left by a mount that is not filled yet; RabbitMQ also starts
			n.log.Warn("empty definitions file", "file", name)
			continue
		}
		doc, err := definitions.Parse(files[i])
		var leftOut []error
		if err == nil {
			leftOut, err = transfer.Import(n.broker, doc, "", from.Strict)
		}
		if err != nil {
			return fmt.Errorf("import definitions from %s: %w", name, err)
		}
		n.log.Info("definitions imported", "from", name, "left_out", len(leftOut))
	}
	return n.broker.SetGlobalParameter(importedHash, sum)
}

// definitionFiles returns path or, if it is a directory, the *.json files in it, sorted by name.
func definitionFiles(path string) ([]string, error) {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return []string{path}, err
	}
	names, err := filepath.Glob(filepath.Join(path, "*.json"))
	if err == nil && len(names) == 0 {
		err = fmt.Errorf("there is no .json file in %s", path)
	}
	return names, err
}

const (
	fetchTimeout = time.Minute
	fetchMax     = 1 << 30 // bytes
)

// fetch gets definitions from a URL.
func (n *Node) fetch(from *url.URL) ([]byte, error) {
	t := n.cfg.Definitions.TLS
	c, err := config.ClientTLS{TLS: t, SkipVerify: !t.VerifyPeer}.Open()
	if err != nil {
		return nil, err
	}
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		return n.machine.Network.Dial(ctx, net.Dialer{Timeout: fetchTimeout}, address)
	}
	transport := &http.Transport{DialContext: dial, TLSClientConfig: c, DisableKeepAlives: true}
	client := http.Client{Timeout: fetchTimeout, Transport: transport}
	answer, err := client.Get(from.String())
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers %s", from.Redacted(), answer.Status)
	}
	data, err := io.ReadAll(io.LimitReader(answer.Body, fetchMax))
	if err != nil {
		return nil, fmt.Errorf("get %s: %w", from.Redacted(), err)
	}
	return data, nil
}
