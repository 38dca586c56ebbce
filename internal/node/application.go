package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/warrenmq/warren/internal/mgmt/control"
	"github.com/warrenmq/warren/internal/mgmt/socket"
	"github.com/warrenmq/warren/internal/node/folder"
	"github.com/warrenmq/warren/internal/node/member"
)

// StartApp starts the application as after a restart of the process: durable state returns, everything else is gone. It
// uses the settings that were read last. It does nothing if the application is running.
func (n *Node) StartApp() error {
	err := n.startApp(context.Background())
	if err == nil {
		n.announce()
	}
	return err
}

func (n *Node) startApp(ctx context.Context) error {
	n.change.Lock()
	defer n.change.Unlock()
	if n.api.Load() != nil {
		return nil
	}
	return n.launch(ctx)
}

// launch starts an application that is not running. n.change is held.
func (n *Node) launch(ctx context.Context) error {
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	n.starting.Store(&stop)
	defer n.starting.Store(nil)
	n.cfg, n.stop, n.resuming = n.now.Load(), make(chan struct{}), false
	n.reserved = false // the start may delete the reserve
	n.full.Store(false)
	n.failed.Store(false)
	n.slow.Store(false)
	n.draining.Store(false)
	n.listenMu.Lock()
	n.suspended, n.paused = false, false
	n.listenMu.Unlock()
	if n.closing.Load() {
		return errClosing
	}
	err := folder.FinishMove(n.machine.Disk, n.Settings().DataDir, n.log)
	if err == nil {
		err = n.start(ctx)
	}
	for member.NeedsRestart(err) || member.MustJoinAsNew(err) {
		n.log.Warn(err.Error())
		n.release(false)
		if member.MustJoinAsNew(err) {
			err = folder.Quarantine(n.machine.Disk, n.Settings().DataDir, n.log)
			if err != nil {
				return err
			}
		}
		err = n.start(ctx)
	}
	if err != nil {
		n.release(false)
		return err
	}
	return nil
}

// StopApp notifies clients of the shutdown, waits a while for them to disconnect, and closes all ports and files. The
// process keeps running and answers its operator. StopApp does nothing if the application is not running. After an
// error the application is still stopping.
func (n *Node) StopApp() error {
	n.cancelStart()
	return inTime(func() {
		n.change.Lock()
		defer n.change.Unlock()
		n.resuming = false
		n.stopApp()
	})
}

// stopTimeout is how long the application may take to stop. It includes closeTimeout for clients and, in a cluster,
// ramCopyTimeout for the other nodes. Only a disk that hangs takes longer.
const stopTimeout = 2 * time.Minute

// inTime calls f and waits for it, for at most stopTimeout. An error means that f is still running.
func inTime(f func()) error {
	done := make(chan struct{})
	go func() { // ends with f, or with the process
		defer close(done)
		f()
	}()
	select {
	case <-done:
		return nil
	case <-time.After(stopTimeout):
		return errors.New("the application has not stopped in time: the disk does not respond")
	}
}

// stopApp is StopApp; n.change is held.
func (n *Node) stopApp() {
	if n.api.Swap(nil) == nil {
		return
	}
	n.alarms.Store(nil)
	n.store.StopWaiting()
	m := n.member.Load()
	stopFailing := m.FailPendingWithoutLease()
	n.directory.Suspend()
	n.users.Close() // so that no client waits for a silent back end
	n.stopLinks()
	close(n.stop)
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	n.mgmt.Close(ctx)
	n.metrics.Shutdown(ctx)
	if n.aborted.Load() {
		cancel() // a connection with a will would wait for a commit that cannot come
	}
	n.transport.Close(ctx)
	stopFailing()
	n.stopScrubber()
	n.tasks.Wait()
	if m != nil && !n.aborted.Load() {
		m.Retire()
	}
	n.broker.Stop()
	n.release(true)
	n.log.Info("application stopped")
}

// restart restarts the application in the background, unless the node is being closed.
func (n *Node) restart(why error) { n.background(func() { n.startAgain(why) }) }

// background runs f, which starts the application, in a goroutine. It does nothing if the node is being closed.
func (n *Node) background(f func()) {
	n.listenMu.Lock()
	defer n.listenMu.Unlock()
	if !n.closing.Load() {
		n.restarts.Go(f) // ends when the application runs again, or the node is closed
	}
}

// startAgain stops and starts an application that cannot continue with its current state. If the operator has stopped
// it meanwhile, it stays stopped.
func (n *Node) startAgain(why error) {
	n.change.Lock()
	defer n.change.Unlock()
	if n.api.Load() == nil {
		return
	}
	n.log.Warn(why.Error())
	n.stopApp()
	n.relaunch()
}

// resumeApp starts an application that pause has stopped, unless the operator has started or stopped it meanwhile.
func (n *Node) resumeApp() {
	n.change.Lock()
	defer n.change.Unlock()
	if n.resuming {
		n.relaunch()
	}
}

// relaunch is launch without a caller to return an error to: a failure ends the process. n.change is held.
func (n *Node) relaunch() {
	if err := n.launch(context.Background()); err != nil && err != errClosing && !errors.Is(err, errStartCancelled) {
		n.log.Error("application restart failed", "error", err)
		n.failure.Store(&err)
		n.end()
	}
}

// errStartCancelled ends the start of an application that waits for its cluster.
var errStartCancelled = errors.New("the wait for the cluster was given up")

// cancelStart cancels a start of the application, and reports whether there was one.
func (n *Node) cancelStart() bool {
	stop := n.starting.Load()
	if stop != nil {
		(*stop)(errStartCancelled)
	}
	return stop != nil
}

var errClosing = errors.New("the node is stopping")

// Starting implements control.Application.
func (n *Node) Starting() string {
	if n.starting.Load() == nil {
		return ""
	}
	if m := n.member.Load(); m != nil && !m.Valid() {
		return "the broker is starting, and waits for its cluster: it needs a majority of the nodes. " +
			"Start the other nodes; the log says what is missing"
	}
	return "the broker is starting; 'mqctl await_startup' waits for that"
}

// API returns the application's management API, nil while it is stopped.
func (n *Node) API() http.Handler {
	if api := n.api.Load(); api != nil {
		return api
	}
	return nil
}

// release closes the application's files. stopped means that the application was running, as opposed to a failed start.
func (n *Node) release(stopped bool) {
	if n.spans != nil {
		n.spans.Close()
		n.spans = nil
	}
	if n.users != nil {
		n.users.Close()
		n.users = nil
	}
	m := n.member.Swap(nil)
	if m != nil {
		if !stopped {
			n.broker.Stop() // first, because it may still propose changes
		}
		if stopped {
			n.store.SetClosedBy(m.SelfMember().Number())
		}
		m.Close(n.aborted.Load())
		defer m.MarkClean(stopped)
	}
	if n.store != nil {
		if err := n.store.Close(); err != nil {
			n.log.Error("closing the message log failed", "error", err)
		}
		n.store = nil
	}
	if n.standalone != nil {
		if err := n.standalone.Close(); err != nil {
			n.log.Error("closing the definitions failed", "error", err)
		}
		n.standalone = nil
	}
}

// openControlSocket opens the operator's socket in the data directory.
func (n *Node) openControlSocket() error {
	if n.machine.Shared {
		return nil
	}
	l, err := socket.Listen(n.Settings().DataDir)
	if err != nil {
		return fmt.Errorf("open the operator's socket in the data directory: %w", err)
	}
	n.control = control.Serve(l, n, n.log)
	return nil
}
