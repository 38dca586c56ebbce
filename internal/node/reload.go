package node

import (
	"fmt"
	"log/slog"

	"github.com/warrenmq/warren/internal/config"
)

// Reload reads the settings again, and applies those that can change while clients are connected: certificates, log
// levels, limits, and users. It logs which settings changed, and which have to wait for the next start. After an error
// nothing has changed.
func (n *Node) Reload() error {
	n.change.Lock()
	defer n.change.Unlock()
	was := n.now.Load()
	next, changed, warnings, err := was.Reload()
	if err == nil {
		err = n.replaceCertificates(next)
	}
	if err != nil {
		n.log.Error("settings not reloaded", "error", err)
		return err
	}
	LogWarnings(n.log, warnings)
	n.now.Store(next)
	n.logs.Configure(next.Log)
	if n.api.Load() != nil { // the application runs
		n.setLimits(next)
		n.transport.SetSocketMax(next.SocketMax)
		n.sessions.SetLimits(clientLimits(next))
		n.updateUsers(was, next)
	}
	if err := n.logs.Reopen(); err != nil {
		n.log.Error("log files not reopened", "error", err)
	}
	n.log.Info("settings reloaded", "changed", len(changed))
	for _, v := range changed {
		if v.Live() {
			n.log.Info(fmt.Sprintf("setting %s is now %q", v.Key, v.Value))
		} else {
			n.log.Warn(fmt.Sprintf("setting %s becomes %q at the next start", v.Key, v.Value))
		}
	}
	return nil
}

// Settings returns the settings in force.
func (n *Node) Settings() *config.Config { return n.now.Load() }

// LogWarnings logs the warnings from reading the settings.
func LogWarnings(log *slog.Logger, warnings []config.Warning) {
	for _, w := range warnings {
		if w.Known {
			log.Info(w.String())
		} else {
			log.Warn(w.String())
		}
	}
}
