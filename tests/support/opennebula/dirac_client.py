"""Drive a DIRAC computing element as SiteDirector does. Run it with a Python that has DIRAC.

The argument is the configuration file. Each line of standard input is a JSON list of a method and
its arguments. Each answer is a line of standard output that begins with ``@@``.
"""

import json
import sys

from DIRAC import gConfig
from DIRAC.ConfigurationSystem.Client.Helpers.Resources import getQueues
from DIRAC.WorkloadManagementSystem.Utilities.QueueUtilities import getQueuesResolved

gConfig.loadFile(sys.argv[1])
sites = getQueues(community="belle", ceTypeList=["Cloud"])["Value"]
((name, queue),) = getQueuesResolved(sites, instantiateCEs=True)["Value"].items()
print("@@" + json.dumps([name, queue["ParametersDict"].get("CPUTime")]), flush=True)
for line in sys.stdin:
    method, *arguments = json.loads(line)
    answer = getattr(queue["CE"], method)(*arguments)
    print("@@" + json.dumps(answer, default=str), flush=True)
