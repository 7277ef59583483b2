// Command postgres runs its arguments as queries with pgx, the driver of Grafana's PostgreSQL data
// source. It prints each result as a JSON array of rows, once for the simple and once for the
// extended protocol.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"

	"github.com/jackc/pgx/v5"
)

func main() {
	if err := run(context.Background(), os.Args[1], os.Args[2:]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, url string, queries []string) error {
	connection, err := pgx.Connect(ctx, url)
	if err != nil {
		return err
	}
	defer connection.Close(ctx)
	if err := connection.Ping(ctx); err != nil {
		return err
	}
	for _, query := range queries {
		for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeSimpleProtocol, pgx.QueryExecModeCacheStatement} {
			rows, err := connection.Query(ctx, query, mode)
			if err != nil {
				return err
			}
			values, err := pgx.CollectRows(rows, pgx.CollectableRow.Values)
			if err != nil {
				return err
			}
			if err := json.NewEncoder(os.Stdout).Encode(values); err != nil {
				return err
			}
		}
	}
	return nil
}
