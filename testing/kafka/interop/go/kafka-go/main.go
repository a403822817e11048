// kafka-go as a client of ../../clients.py, which describes the arguments and the lines.
//
// Debian's version has no SASL, headers or transactions, and uses the message format from before Kafka 0.11. This program also compiles
// with current versions.
package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	kafka "github.com/segmentio/kafka-go"
)

const null = "NULL"

func main() {
	servers := strings.Split(os.Getenv("KAFKA_SERVERS"), ",")
	if os.Args[1] == "session" {
		session(servers, os.Args[2])
	} else {
		consume(servers, os.Args[2], os.Args[3])
	}
}

func session(servers []string, topic string) {
	var partition int
	balancer := kafka.BalancerFunc(func(kafka.Message, ...int) int { return partition })
	// In current versions, the default of ten attempts can end before the writer learns of another leader.
	writer := kafka.NewWriter(kafka.WriterConfig{Brokers: servers, Topic: topic, BatchSize: 1, MaxAttempts: 30, Balancer: balancer})
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		fields := strings.Split(lines.Text(), "\t")
		var err error
		partition, err = strconv.Atoi(fields[1])
		check(err)
		check(writer.WriteMessages(context.Background(), kafka.Message{Key: []byte(fields[2]), Value: []byte(fields[3])}))
		fmt.Println("done")
	}
	check(writer.Close())
}

func consume(servers []string, topic, group string) {
	// The reader reconnects if a response takes longer than MaxWait.
	config := kafka.ReaderConfig{Brokers: servers, Topic: topic, GroupID: group, MinBytes: 1, MaxBytes: 1 << 20, MaxWait: 500 * time.Millisecond}
	// Debian's version does not leave its group, so its successor waits this long.
	config.SessionTimeout = 10 * time.Second
	config.ErrorLogger = log.Default()
	reader := kafka.NewReader(config)
	running, stop := context.WithCancel(context.Background())
	go func() {
		defer stop()
		_, err := io.Copy(io.Discard, os.Stdin)
		check(err)
	}()
	for {
		message, err := reader.FetchMessage(running)
		if running.Err() != nil {
			break
		}
		check(err)
		check(reader.CommitMessages(context.Background(), message))
		value := null
		if len(message.Value) > 0 {
			value = string(message.Value)
		}
		fmt.Printf("record\t%d\t%d\t%d\t%s\t%s\t\n", message.Partition, message.Offset, message.Time.UnixMilli(), message.Key, value)
	}
	check(reader.Close())
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
