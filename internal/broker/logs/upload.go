package logs

import (
	"maps"

	"github.com/warrenmq/warren/internal/broker/catalog"
	"github.com/warrenmq/warren/internal/broker/rawlog"
	"github.com/warrenmq/warren/mirror"
)

// An upload is a log of a restore on this node, until a queue has opened the log.
type upload struct {
	restore uint64
	*rawlog.Upload
}

// uploadEntry makes a start drop an uploaded log, unless the log's queue is defined. The entry names no owner, because
// a queue of that name would get a part of the messages.
var uploadEntry = catalog.Entry{State: catalog.Transient}

// CloseUploads ends this node's uploads among logs, so that their queues can open them. m may be nil.
func (m *Manager) CloseUploads(logs map[uint64]mirror.NodeID) {
	m.locked(func() {
		for log := range logs {
			if u, ok := m.uploads[log]; ok {
				u.Close()
			}
		}
	})
}

// ForgetUploads leaves the uploads among logs to their queues. m may be nil.
func (m *Manager) ForgetUploads(logs map[uint64]mirror.NodeID) {
	m.locked(func() {
		for log := range logs {
			delete(m.uploads, log)
		}
	})
}

// DropUploads deletes the remaining uploads of a restore. m may be nil.
func (m *Manager) DropUploads(restore uint64) {
	m.locked(func() {
		maps.DeleteFunc(m.uploads, func(_ uint64, u upload) bool {
			if u.restore == restore {
				u.Drop()
			}
			return u.restore == restore
		})
	})
}

// OpenUpload returns the upload of a log, which it begins if necessary; nil unless the log is reserved. A reservation
// must end before its uploads are closed or dropped.
func (m *Manager) OpenUpload(restore, log uint64, reserved func() bool) *rawlog.Upload {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !reserved() {
		return nil
	}
	if _, ok := m.uploads[log]; !ok {
		m.uploads[log] = upload{restore, rawlog.NewUpload(m.store.Queue(log))}
		m.use(log)
		m.catalog.Add(log, uploadEntry)
		m.catalog.Flush() // without the line, a crash leaves the log in quarantine
	}
	return m.uploads[log].Upload
}

// Upload returns an upload of a restore; nil if there is none. m may be nil.
func (m *Manager) Upload(restore, log uint64) (found *rawlog.Upload) {
	m.locked(func() {
		if u := m.uploads[log]; u.restore == restore {
			found = u.Upload
		}
	})
	return found
}
