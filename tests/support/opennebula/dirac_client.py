"""Do with a computing element of DIRAC what its SiteDirector does; run by a Python that has DIRAC.

The argument is a file with the configuration. Each line of standard input is a method and its
arguments as JSON, each line of standard output that begins with ``@@`` the answer.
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
