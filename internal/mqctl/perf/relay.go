package perf

import (
	"context"
	"io"
)

// RunRelay sends the publishes of cfg through a relay instead of a broker, with the same bytes and at the same pace as
// Run. A relay is a program that copies all bytes from its first connection to its second, from its third to its
// fourth, and so on, and closes each pair at the end of the data. The relay is a baseline for the cost of a broker's
// sockets.
//
// Each producer has its own consumer. A relay knows no protocol, so the settings for queues, confirms and
// acknowledgements are ignored. Bytes that a relay sends to a producer are discarded.
func RunRelay(ctx context.Context, cfg Config) (Result, error) {
	cfg.Queues, cfg.Consumers = cfg.Producers, cfg.Producers
	cfg.Exchange, cfg.Bindings, cfg.Keys, cfg.Window, cfg.OneChannel = "", nil, nil, 0, false
	return execute(ctx, cfg, (*run).throughRelay)
}

// throughRelay does the work of RunRelay.
func (r *run) throughRelay(ctx context.Context) (res Result, err error) {
	for i := range r.cfg.Producers {
		in, err := connect(ctx, r.cfg.Endpoint, 0)
		if err != nil {
			return res, err
		}
		out, err := connect(ctx, r.cfg.Endpoint, 0)
		if err != nil {
			return res, err
		}
		r.producers = append(r.producers, newProducer(r, i, in, newBatch(&r.cfg, r.routes[i], in.frameMax)))
		r.consumers = append(r.consumers, &consumer{run: r, c: out, scan: scanner{
			subs: []subscription{{queue: i}}, prefixBytes: prefixSize(r.cfg.BodySize), relayed: true,
		}})
	}
	before, after, err := r.window(ctx, r.receiveRelayed)
	if err != nil {
		return res, err
	}
	if err := r.settle(ctx, r.settled); err != nil {
		return res, err
	}
	for _, p := range r.producers {
		p.c.drop()
	}
	r.wg.Wait()
	return r.result(before, after), context.Cause(ctx)
}

// receiveRelayed starts the consumers. Each ends when the relay closes its connection.
func (r *run) receiveRelayed(context.Context) error {
	for _, p := range r.producers {
		r.wg.Go(func() { io.Copy(io.Discard, p.c.nc) }) // ends when the connection is closed
	}
	for _, k := range r.consumers {
		r.work(func() error {
			if err := k.receive(); err != io.EOF {
				return err
			}
			return nil
		})
	}
	return nil
}
