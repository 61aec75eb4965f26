package main

import (
	"slices"
	"time"
)

// Transactions are atomic for read_committed consumers.
var transactions = []Promise{
	{name: "transaction-commit", needs: "transactions", check: commit},
	{name: "transaction-abort", needs: "transactions", check: abort},
	{name: "transaction-fencing", needs: "transactions", check: fencing},
}

// committed returns the values that a read_committed reader receives within one second.
func committed(client Client, topic string) []string {
	reader, err := client.Reader(topic, fromAll(1, earliest), true)
	must(err, "reader")
	defer reader.Close()
	got := []Record{}
	for deadline := time.Now().Add(time.Second); time.Now().Before(deadline); {
		some, err := reader.Poll(100 * time.Millisecond)
		must(err, "poll")
		got = append(got, some...)
	}
	return values(got)
}

// awaitCommitted waits, because the markers are written after the response to a commit.
func awaitCommitted(client Client, topic string, expected ...string) {
	eventually("exactly "+brief(expected)+" are read", func() bool { return slices.Equal(expected, committed(client, topic)) })
}

func transactional(client Client, id string) Producer {
	producer, err := client.Producer(ProducerOptions{transactional: id})
	must(err, "producer")
	return producer
}

func sendIn(producer Producer, topic, value string) {
	_, err := send(producer, Record{Topic: topic, Value: []byte(value)})
	must(err, "send")
}

func commit(client Client) error {
	topic := made(client, "commit", 1)
	producer := transactional(client, unique("commit"))
	defer producer.Close()
	must(producer.Begin(), "begin")
	sendIn(producer, topic, "a")
	sendIn(producer, topic, "b")
	equal([]string{}, committed(client, topic), "values before the commit")
	must(producer.Commit(), "commit")
	awaitCommitted(client, topic, "a", "b")
	return nil
}

func abort(client Client) error {
	topic := made(client, "abort", 1)
	producer := transactional(client, unique("abort"))
	defer producer.Close()
	for _, number := range numbers(0, 3) {
		must(producer.Begin(), "begin")
		sendIn(producer, topic, "kept "+number)
		must(producer.Commit(), "commit")
		must(producer.Begin(), "begin")
		sendIn(producer, topic, "dropped "+number)
		must(producer.Abort(), "abort")
	}
	awaitCommitted(client, topic, "kept 0", "kept 1", "kept 2")
	return nil
}

func fencing(client Client) error {
	topic, id := made(client, "fencing", 1), unique("fencing")
	old := transactional(client, id)
	must(old.Begin(), "begin")
	sendIn(old, topic, "of the old")
	fresh := transactional(client, id)
	defer fresh.Close()
	must(fresh.Begin(), "begin")
	sendIn(fresh, topic, "of the new")
	must(fresh.Commit(), "commit")
	_, err := send(old, Record{Topic: topic, Value: []byte("too late")})
	if err == nil {
		err = old.Commit()
	}
	isTrue(err != nil, "the old producer was not fenced")
	awaitCommitted(client, topic, "of the new")
	go old.Close() // closing a fenced producer may hang
	return nil
}
