package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/redis/go-redis/v9"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// How many records a worker takes and acknowledges at a time.
const portion = 100

// A worker takes and acknowledges some records, and returns their number.
type worker func(context.Context) int

// queue: workers empty one queue, stream or partition.
func queue(l load) figures {
	switch l.system {
	case "redis":
		return l.drain(500_000, l.redisStream)
	case "rabbitmq":
		return l.drain(100_000, l.quorumQueue)
	}
	return l.drain(2_000_000, l.shareGroup)
}

// drain measures from the moment when all workers have records until the time is over or nine tenths are done.
func (l load) drain(records int, fill func(records int) func(client int) worker) figures {
	join := fill(records)
	workers := each(l, func(client int) worker {
		work := join(client)
		for work(ctx) == 0 {
		}
		return work
	})
	var done atomic.Int64
	begin := beginMeasuring()
	running, stop := context.WithTimeout(ctx, l.duration)
	defer stop()
	for _, work := range workers {
		go func() {
			for running.Err() == nil && done.Add(int64(work(running))) < int64(records*9/10) {
			}
			stop()
		}()
	}
	<-running.Done()
	count := float64(done.Load())
	return figures{"records": count, "records_per_second": count / time.Since(begin).Seconds()}
}

func (l load) shareGroup(records int) func(int) worker {
	l.createTopic(1, 1, nil)
	l.fill(records, func(int) *kgo.Record { return &kgo.Record{Value: value} })
	return func(int) worker { return l.shareWorker(portion, func(*kgo.Record) {}) }
}

func (l load) configureGroup(name, value string) {
	admin := l.kafka()
	defer admin.Close()
	request := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: l.name,
		Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}}
	check(kerr.ErrorForCode(get(request.RequestWith(ctx, admin)).Resources[0].ErrorCode))
}

// fill writes batches of about one portion, and lets the share group begin with the first.
func (l load) fill(records int, record func(number int) *kgo.Record) {
	l.configureGroup("share.auto.offset.reset", "earliest")
	size := len(record(0).Key) + len(record(0).Value) + 10
	producer := l.kafka(kgo.ProducerBatchMaxBytes(int32(portion*size)), kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer producer.Close()
	for number := range records {
		producer.Produce(ctx, record(number), func(_ *kgo.Record, err error) { check(err) })
	}
	check(producer.Flush(ctx))
}

func (l load) shareWorker(records int32, work func(*kgo.Record), options ...kgo.Opt) worker {
	confirmed := kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { check(results.Error()) })
	// With the default of 50 MiB, Kafka is much slower.
	small := kgo.FetchMaxBytes(64 << 10)
	consumer := l.kafka(append(options, kgo.ShareGroup(l.name), kgo.ConsumeTopics(l.name), kgo.ShareMaxRecords(records), small, confirmed)...)
	return func(running context.Context) int {
		fetches := consumer.PollFetches(running)
		fetches.EachRecord(work)
		consumer.MarkAcks(kgo.AckAccept)
		check(consumer.FlushAcks(ctx))
		return fetches.NumRecords()
	}
}

func (l load) redisStream(records int) func(int) worker {
	client := redis.NewClient(&redis.Options{Addr: l.address, PoolSize: l.clients})
	check(client.FlushAll(ctx).Err())
	check(client.XGroupCreateMkStream(ctx, l.name, l.name, "0").Err())
	for range records / 1000 {
		pipeline := client.Pipeline()
		for range 1000 {
			pipeline.XAdd(ctx, &redis.XAddArgs{Stream: l.name, Values: []any{"value", value}})
		}
		get(pipeline.Exec(ctx))
	}
	return func(number int) worker {
		read := &redis.XReadGroupArgs{Group: l.name, Consumer: fmt.Sprint(number), Streams: []string{l.name, ">"}, Count: portion}
		return func(context.Context) int {
			var ids []string
			for _, message := range get(client.XReadGroup(ctx, read).Result())[0].Messages {
				ids = append(ids, message.ID)
			}
			return int(get(client.XAck(ctx, l.name, l.name, ids...).Result()))
		}
	}
}

func (l load) quorumQueue(records int) func(int) worker {
	open := func() *amqp.Channel { return get(get(amqp.Dial("amqp://" + l.address)).Channel()) }
	producer := open()
	get(producer.QueueDeclare(l.name, true, false, false, false, amqp.Table{"x-queue-type": "quorum"}))
	check(producer.Confirm(false))
	for n := 1; n <= records; n++ {
		sent := get(producer.PublishWithDeferredConfirm("", l.name, false, false, amqp.Publishing{Body: value, DeliveryMode: amqp.Persistent}))
		if n%5000 == 0 {
			sent.Wait()
		}
	}
	return func(int) worker {
		channel := open()
		// franz-go also fetches the next portion in advance.
		check(channel.Qos(2*portion, 0, false))
		deliveries := get(channel.Consume(l.name, "", false, false, false, false, nil))
		return func(context.Context) int {
			for range portion - 1 {
				<-deliveries
			}
			check((<-deliveries).Ack(true))
			return portion
		}
	}
}
