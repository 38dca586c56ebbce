package crash

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// visitKafka is the work of one Kafka client: a new idempotent producer, and a member of one of a few groups. Any error
// is fine, because streams are deleted meanwhile.
func (s *soak) visitKafka() {
	const groups = 8
	topic := s.anyStream()
	codecs := []kgo.CompressionCodec{kgo.NoCompression(), kgo.SnappyCompression(), kgo.ZstdCompression()}
	c, err := kgo.NewClient(
		kgo.SeedBrokers(s.kafkaAddr), kgo.DefaultProduceTopic(topic),
		kgo.ProducerBatchCompression(codecs[rand.IntN(len(codecs))]),
		kgo.ConsumeTopics(topic), kgo.ConsumerGroup(fmt.Sprint("soak", rand.IntN(groups))),
		kgo.HeartbeatInterval(200*time.Millisecond), kgo.FetchMaxWait(200*time.Millisecond),
	)
	if err != nil {
		s.t.Errorf("no Kafka client: %v", err)
		return
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Second)
	defer cancel()
	for i := 1 + rand.IntN(20); i > 0 && ctx.Err() == nil; i-- {
		for range 1 + rand.IntN(50) {
			c.Produce(ctx, kgo.KeySliceRecord([]byte(soakReference()), make([]byte, rand.IntN(2000))), nil)
		}
		c.PollFetches(ctx)
		c.CommitUncommittedOffsets(ctx)
	}
}
