// kafka-go produces, consumes in a group, commits and resumes: kafka-go SERVERS
//
// Debian's version has no SASL, so it needs a server without tokens. It uses the message format from before Kafka 0.11.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	kafka "github.com/segmentio/kafka-go"
)

const (
	name    = "kafka-go"
	records = 50
)

func main() {
	servers := strings.Split(os.Args[1], ",")
	deadline, cancel := context.WithTimeout(context.Background(), 150*time.Second)
	defer cancel()
	for _, first := range []int{0, records} {
		produce(deadline, servers, first)
		consume(deadline, servers, first)
	}
	fmt.Printf("kafka-go: %d records\n", 2*records)
}

func produce(deadline context.Context, servers []string, first int) {
	writer := kafka.NewWriter(kafka.WriterConfig{Brokers: servers, Topic: name, BatchSize: records})
	var messages []kafka.Message
	for number := first; number < first+records; number++ {
		messages = append(messages, kafka.Message{Key: []byte("key"), Value: []byte(strconv.Itoa(number))})
	}
	check(writer.WriteMessages(deadline, messages...))
	check(writer.Close())
}

func consume(deadline context.Context, servers []string, first int) {
	reader := kafka.NewReader(kafka.ReaderConfig{Brokers: servers, Topic: name, GroupID: name, MinBytes: 1, MaxBytes: 1 << 20, MaxWait: time.Second})
	for number := first; number < first+records; number++ {
		// Also commits the offset.
		message, err := reader.ReadMessage(deadline)
		check(err)
		found, expected := fmt.Sprintf("%d %s %s", message.Offset, message.Key, message.Value), fmt.Sprintf("%d key %d", number, number)
		if found != expected {
			log.Fatalf("received %q, expected %q", found, expected)
		}
	}
	check(reader.Close())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
