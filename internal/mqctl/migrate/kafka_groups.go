package migrate

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A kafkaGroup is a group of the source that has offsets in the copied topics.
type kafkaGroup struct {
	running bool                           // it has members in the source
	offsets map[*partition]committedOffset // in the source
	written map[*partition]committedOffset // what this run has last copied or found here
}

type committedOffset struct {
	next     int64
	metadata string
}

func groupName(name string) string { return "group '" + name + "'" }

func (k *kafkaMigration) readGroups(ctx context.Context) error {
	list, err := new(kmsg.ListGroupsRequest).RequestWith(ctx, k.old)
	if err != nil {
		return err
	}
	for _, listed := range list.Groups {
		if listed.GroupType == "share" {
			k.note(groupName(listed.Group), "not carried over: it is a share group")
			continue
		}
		offsets, err := k.offsetsOf(ctx, k.old, listed.Group)
		if err != nil {
			k.fail(groupName(listed.Group), "its offsets cannot be read: %v", err)
		} else if len(offsets) > 0 {
			g := cmp.Or(k.groups[listed.Group], &kafkaGroup{written: map[*partition]committedOffset{}})
			g.running, g.offsets, k.groups[listed.Group] = listed.GroupState != "Empty", offsets, g
		}
	}
	return kerr.ErrorForCode(list.ErrorCode)
}

// offsetsOf returns the offsets of a group in the copied topics, from either broker.
func (k *kafkaMigration) offsetsOf(
	ctx context.Context, from kmsg.Requestor, group string,
) (map[*partition]committedOffset, error) {
	resp, err := (&kmsg.OffsetFetchRequest{Group: group}).RequestWith(ctx, from)
	if err != nil {
		return nil, err
	}
	offsets := map[*partition]committedOffset{}
	for _, t := range resp.Topics {
		for _, o := range t.Partitions {
			if list := k.partitions[t.Topic]; o.Offset >= 0 && int(o.Partition) < len(list) {
				offsets[list[o.Partition]] = committedOffset{o.Offset, *cmp.Or(o.Metadata, new(string))}
			}
		}
	}
	return offsets, kerr.ErrorForCode(resp.ErrorCode)
}

func (k *kafkaMigration) writeGroups(ctx context.Context) error {
	for _, name := range slices.Sorted(maps.Keys(k.groups)) {
		g := k.groups[name]
		switch waiting, err := k.writeGroup(ctx, name, g); {
		case ctx.Err() != nil:
			return ctx.Err()
		case err == kerr.UnknownMemberID:
			k.fail(groupName(name), "it has members here, which lack its last offsets in the old broker")
		case err != nil:
			k.fail(groupName(name), "its offsets cannot be stored: %v", err)
		case waiting:
			k.fail(groupName(name), "some of its offsets are beyond the records that are copied")
		case g.running:
			k.note(groupName(name), "its offsets are copied, but it still has members in the old broker")
		default:
			k.note(groupName(name), "its offsets are copied, and its consumers can start here")
		}
	}
	return nil
}

// writeGroup commits the offsets that have changed in the source. It never takes back a commit that was made here.
// waiting says that an offset had to be left out.
func (k *kafkaMigration) writeGroup(ctx context.Context, name string, g *kafkaGroup) (waiting bool, _ error) {
	if maps.Equal(g.offsets, g.written) {
		return false, nil
	}
	here, err := k.offsetsOf(ctx, k.new, name)
	if err != nil {
		return false, err
	}
	req, written := kmsg.NewPtrOffsetCommitRequest(), maps.Clone(g.offsets)
	req.Group = name
	for p, o := range g.offsets {
		own, known := here[p]
		switch last, copied := g.written[p]; {
		case o.next > p.next:
			waiting = true
			delete(written, p)
		case copied && o == last, known && own == o, known && own.next > o.next && (!copied || own != last):
		default:
			req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{
				Topic: p.topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{
					{Partition: p.index, Offset: o.next, LeaderEpoch: -1, Metadata: &o.metadata},
				},
			})
		}
	}
	if req.Topics != nil {
		resp, err := req.RequestWith(ctx, k.new)
		for i := 0; err == nil && i < len(resp.Topics); i++ {
			err = kerr.ErrorForCode(resp.Topics[i].Partitions[0].ErrorCode)
		}
		if err != nil {
			return waiting, err
		}
	}
	g.written = written
	return waiting, nil
}
