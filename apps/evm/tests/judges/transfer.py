"""Deploys a token with web3.py, pays five units, and prints the balance and the events."""

import json
import os
import sys

from web3 import HTTPProvider, Web3
from web3.middleware import SignAndSendRawMiddlewareBuilder

url, payee = sys.argv[1:]
compiled = json.loads(os.environ["CONTRACT"])
web3 = Web3(HTTPProvider(url))
account = web3.eth.account.from_key(os.environ["KEY"])
web3.middleware_onion.inject(SignAndSendRawMiddlewareBuilder.build(account), layer=0)
web3.eth.default_account = account.address

factory = web3.eth.contract(abi=compiled["abi"], bytecode=compiled["bytecode"])
deployed = web3.eth.wait_for_transaction_receipt(factory.constructor(account.address).transact())
tea = factory(deployed.contractAddress)
paid = web3.eth.wait_for_transaction_receipt(tea.functions.transfer(payee, 5).transact())
events = tea.events.Transfer.get_logs(from_block=paid.blockNumber)
print(tea.functions.balanceOf(payee).call(), [event.args.value for event in events])
