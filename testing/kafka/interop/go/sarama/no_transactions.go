//go:build old

package main

import (
	"errors"

	"github.com/IBM/sarama"
)

func setTransactionalID(*sarama.Config, string) {}

func changeTransaction(sarama.SyncProducer, string) error {
	return errors.New("this version has no transactions")
}
