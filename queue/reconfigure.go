package queue

// Config returns the queue's present declaration. The caller must not change it.
func (q *Queue) Config() *Config { return q.cfg.Load() }

// Reconfigure replaces the declaration and the settings of a running queue, whichever node leads it. Messages,
// consumers and unacknowledged deliveries stay. The name, the arguments and the fields that follow from the arguments
// may differ, but the type must have the same engine.
//
// Reconfigure does not wait. Config returns the new declaration at once, and events that are submitted later see it.
// Only new priorities take longer: see Stats.Sorting. They need a ListedLog.
func (q *Queue) Reconfigure(cfg Config, set Settings) {
	q.cfg.Store(&cfg)
	q.post(inTurn, func(now int64) {
		s := &q.state
		s.cfg = &cfg
		q.set(now, set)
		if _, isClassic := q.engine.(classicEngine); isClassic && q.proxy == nil {
			s.dirty = true // the single active consumer may no longer be the only one
			s.sortByPriority(q)
		}
	}, nil)
}
