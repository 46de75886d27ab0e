"""The programs on the nodes, and the code that they share with the modules and with b2ct.

It needs only the standard library of Python 3.6, and its imports are relative: on a node it is
``b2ct_node``, in b2ct it is ``b2ct.shared.node``, and modules find it in the collection.
"""
