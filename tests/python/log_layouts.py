"""Logs one message at each level, in the format of the first argument."""

import logging
import sys

logging.basicConfig(stream=sys.stdout, level=logging.DEBUG, format=sys.argv[1])
for level in [logging.DEBUG, logging.INFO, logging.WARNING, logging.ERROR]:
    logging.getLogger("shop.trace").log(level, "debug dump failed")
